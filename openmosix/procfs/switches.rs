// SPDX-License-Identifier: GPL-2.0-only

//! The administrator's hand on balance: switches and numbers of `/proc/hpc/admin`.

use crate::{
    balance::{
        rules::Scope,
        vector::Status, //
    },
    cluster::{
        self,
        caching::{
            self,
            CacheMode, //
        },
        settings::{
            self,
            BalancePolicy,
            Settings, //
        },
        sleep,
        speed, //
    },
    deputy, guest,
    link::{
        self,
        Deadline, //
    },
    placement::evict,
    sys::proc::{
        ProcFile,
        Show, //
    },
};
use kernel::{
    prelude::*,
    seq_file::SeqFile,
    seq_print, //
};

/// Makes files for switches and for numbers.
macro_rules! settings_files {
    ( switches { $( $switch:literal = $status:expr; )* } numbers { $( $name:literal = $number:expr; )* } ) => {
        pub(super) const FILES: &[ProcFile<()>] = &[
            $(
                ProcFile::new($switch, Show::Number(|_| Ok(is_on($status).into())))
                    .writable(|_, text| turn($status, text)),
            )*
            $(
                ProcFile::new($name, Show::Number(|_| Ok($number.get(&cluster::settings()).into())))
                    .writable(|_, text| $number.write(text)),
            )*
            // Whether processes are placed.
            ProcFile::new(c"balance", Show::Text(show_policy)).writable(set_policy),
            // Whether processes with privileges move by themselves.
            ProcFile::new(c"root", Show::Number(|_| Ok(cluster::settings().root.into())))
                .writable(set_root),
            // Whether jobs prefer other nodes.
            ProcFile::new(c"offload", Show::Number(|_| Ok(cluster::settings().offload.into())))
                .writable(set_offload),
            // Whether the limits of control groups ignore the use of other nodes.
            ProcFile::new(c"exemptremote", Show::Number(|_| Ok(settings::exempts_remote().into())))
                .writable(|_, text| switch(text).map(settings::set_exempts_remote)),
            // Whether connections are made without encryption to nodes that want that, too.
            ProcFile::new(c"plain", Show::Number(|_| Ok(link::is_plain().into())))
                .writable(set_plain),
            // Whether path lookups are cached.
            ProcFile::new(c"cache", Show::Text(show_cache)).writable(set_cache),
            // Whether this node has announced its sleep.
            ProcFile::new(c"sleep", Show::Number(|_| Ok(sleep::is_asleep(sleep::epoch()).into())))
                .writable(|_, text| sleep::announce(switch(text)?)),
            // How many guests there are; writing 1 has all of them leave and waits for that.
            ProcFile::new(c"expel", Show::Number(|_| Ok(guest::table::count() as u64)))
                .writable(expel),
            // How many processes of this node are away; writing 1 has all of them come home and waits for that.
            ProcFile::new(c"bring", Show::Number(|_| Ok(deputy::table::count() as u64)))
                .writable(bring),
        ];

        /// All numbers, for tests.
        #[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
        const NUMBERS: &[Number] = &[$( $number, )*];
    };
}

// Decay has two spellings, as in openMosix.
settings_files! {
    switches {
        c"stay" = Status::STAY;
        c"lstay" = Status::LSTAY;
        c"block" = Status::BLOCK;
        c"quiet" = Status::QUIET;
    }
    numbers {
        c"speed" = Number::Speed;
        c"decay-interval" = Number::DecayInterval;
        c"slow-decay" = Number::SlowDecay;
        c"fast-decay" = Number::FastDecay;
        c"decayinterval" = Number::DecayInterval;
        c"slowdecay" = Number::SlowDecay;
        c"fastdecay" = Number::FastDecay;
        c"loadlimit" = Number::LoadLimit;
        c"llimitmode" = Number::LoadMode;
        c"cpulimit" = Number::CpuLimit;
        c"climitmode" = Number::CpuMode;
        c"maxguests" = Number::MaxGuests;
        c"maxsleep" = Number::MaxSleep;
    }
}

pub(super) fn number(text: &[u8]) -> Result<u32> {
    let text = core::str::from_utf8(text).map_err(|_| EINVAL)?;
    text.trim().parse().map_err(|_| EINVAL)
}

/// 0 or 1.
pub(super) fn switch(text: &[u8]) -> Result<bool> {
    match number(text)? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(EINVAL),
    }
}

fn is_on(status: Status) -> bool {
    cluster::settings().switches.has(status)
}

/// Turns a switch on or off.
fn turn(status: Status, text: &[u8]) -> Result {
    let on = switch(text)?;
    // The flags may be left from an interrupted `setpe -off`.
    cluster::with(|balancer| balancer.transient = Status::default());
    cluster::set(|settings| {
        settings.switches = settings.switches.with(status, on);
        // An administrator who takes guests again, or lets processes go, expels and brings them no more.
        settings.expel &= settings.switches.has(Status::BLOCK);
        settings.bring &= settings.switches.has(Status::LSTAY);
        Ok(())
    })
}

fn set_root(_: &(), text: &[u8]) -> Result {
    let on = switch(text)?;
    cluster::set(|settings| {
        settings.root = on;
        Ok(())
    })
}

fn set_offload(_: &(), text: &[u8]) -> Result {
    let on = switch(text)?;
    cluster::set(|settings| {
        settings.offload = on;
        Ok(())
    })
}

fn set_plain(_: &(), text: &[u8]) -> Result {
    link::set_plain(switch(text)?);
    Ok(())
}

/// Everything that is a number.
#[derive(Clone, Copy)]
enum Number {
    /// Of one processor; writing 0 measures it.
    Speed,
    /// Seconds in which statistics decay once.
    DecayInterval,
    /// Per mille that is kept then.
    SlowDecay,
    /// The same of those that forget fast.
    FastDecay,
    /// The greatest load; 0 is none.
    LoadLimit,
    /// The processes that count for it.
    LoadMode,
    /// The most per cent of each processor.
    CpuLimit,
    /// The processes that count for it.
    CpuMode,
    /// The most guests; 0 leaves it to the kernel.
    MaxGuests,
    /// Seconds for which guests wait for a sleeping home node; 0 is no limit.
    MaxSleep,
}

impl Number {
    fn set(self, settings: &mut Settings, number: u32) -> Result {
        let keep = || u16::try_from(number).ok().filter(|keep| *keep <= 1_000);
        let limits = &mut settings.limits;
        match self {
            Number::Speed => settings.speed = number,
            Number::DecayInterval => {
                let interval_ms = number.checked_mul(1_000).filter(|ms| *ms > 0);
                let interval_ms = interval_ms.ok_or(EINVAL)?;
                settings.slow.interval_ms = interval_ms;
                settings.fast.interval_ms = interval_ms;
            }
            Number::SlowDecay => settings.slow.keep = keep().ok_or(EINVAL)?,
            Number::FastDecay => settings.fast.keep = keep().ok_or(EINVAL)?,
            Number::LoadLimit => limits.load = number,
            Number::LoadMode => limits.load_scope = scope(number)?,
            Number::CpuLimit => limits.cpu = number,
            Number::CpuMode => limits.cpu_scope = scope(number)?,
            Number::MaxGuests => limits.guests = u16::try_from(number).map_err(|_| EINVAL)?,
            Number::MaxSleep => settings.max_sleep_s = number,
        }
        Ok(())
    }

    fn get(self, settings: &Settings) -> u32 {
        let limits = &settings.limits;
        match self {
            Number::Speed => settings.speed(),
            Number::DecayInterval => settings.slow.interval_ms / 1_000,
            Number::SlowDecay => settings.slow.keep.into(),
            Number::FastDecay => settings.fast.keep.into(),
            Number::LoadLimit => limits.load,
            Number::LoadMode => limits.load_scope.number().into(),
            Number::CpuLimit => limits.cpu,
            Number::CpuMode => limits.cpu_scope.number().into(),
            Number::MaxGuests => limits.guests.into(),
            Number::MaxSleep => settings.max_sleep_s,
        }
    }
}

fn scope(number: u32) -> Result<Scope> {
    Scope::from_number(number).ok_or(EINVAL)
}

impl Number {
    fn write(self, text: &[u8]) -> Result {
        let number = number(text)?;
        if matches!(self, Number::Speed) && number == 0 {
            speed::measure();
        }
        cluster::set(|settings| self.set(settings, number))
    }
}

fn show_policy(_: &(), to: &SeqFile) -> Result {
    let word = match cluster::settings().policy {
        BalancePolicy::Off => "off",
        BalancePolicy::On => "on",
        BalancePolicy::Exec => "exec",
    };
    seq_print!(to, "{word}\n");
    Ok(())
}

fn set_policy(_: &(), text: &[u8]) -> Result {
    let policy = match text.trim_ascii() {
        b"off" => BalancePolicy::Off,
        b"on" => BalancePolicy::On,
        b"exec" => BalancePolicy::Exec,
        _ => return Err(EINVAL),
    };
    if policy != BalancePolicy::Off && !cfg!(CONFIG_OPENMOSIX_BALANCE) {
        return Err(EOPNOTSUPP);
    }
    cluster::set(|settings| {
        settings.policy = policy;
        Ok(())
    })
}

fn show_cache(_: &(), to: &SeqFile) -> Result {
    let word = match caching::mode() {
        CacheMode::Off => "off",
        CacheMode::On => "on",
        CacheMode::Defer => "defer",
        CacheMode::WriteThrough => "writethrough",
        CacheMode::Verify => "verify",
    };
    seq_print!(to, "{word}\n");
    Ok(())
}

fn set_cache(_: &(), text: &[u8]) -> Result {
    let is = |word: &[u8]| text.trim_ascii().eq_ignore_ascii_case(word);
    let mode = if is(b"off") || is(b"0") {
        CacheMode::Off
    } else if is(b"on") || is(b"1") {
        CacheMode::On
    } else if is(b"defer") {
        CacheMode::Defer
    } else if is(b"writethrough") {
        CacheMode::WriteThrough
    } else if !is(b"verify") {
        return Err(EINVAL);
    } else if cfg!(CONFIG_OPENMOSIX_FAULT_INJECTION) {
        CacheMode::Verify
    } else {
        // In this mode a hostile home node could trigger a kernel warning.
        return Err(EOPNOTSUPP);
    };
    caching::set_mode(mode);
    Ok(())
}

/// Waits until all have left. A signal ends that, and it is not restarted by itself; so does whoever takes back what is
/// waited for.
fn await_all(wait: fn(Deadline) -> Result, wanted: fn(&Settings) -> bool) -> Result {
    /// Milliseconds between two looks at whether it is wanted.
    const LOOK_MS: u32 = 1_000;

    loop {
        match wait(Deadline::ms(LOOK_MS)) {
            Err(error) if error == ERESTARTSYS => return Err(EINTR),
            Err(error) if error == ETIMEDOUT => {
                if !wanted(&cluster::settings()) {
                    return Err(ECANCELED);
                }
            }
            waited => return waited,
        }
    }
}

fn expel(_: &(), text: &[u8]) -> Result {
    let expel = switch(text)?;
    cluster::set(|settings| {
        settings.expel = expel;
        settings.switches = settings.switches.with(Status::BLOCK, expel);
        Ok(())
    })?;
    if !expel {
        return Ok(());
    }
    evict::evict();
    await_all(guest::table::await_none, |settings| settings.expel)
}

fn bring(_: &(), text: &[u8]) -> Result {
    let bring = switch(text)?;
    cluster::set(|settings| {
        settings.bring = bring;
        settings.switches = settings.switches.with(Status::LSTAY, bring);
        Ok(())
    })?;
    if !bring {
        return Ok(());
    }
    deputy::table::recall_if(|_| true);
    await_all(deputy::table::await_none, |settings| settings.bring)
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_switches)]
mod tests {
    use super::*;

    #[test]
    fn switches_are_on_or_off() {
        assert_eq!(switch(b"0"), Ok(false));
        assert_eq!(switch(b" 1\n"), Ok(true));
        for text in [&b""[..], b"2", b"-1", b"on", b"1 1", b"\xff"] {
            assert_eq!(switch(text), Err(EINVAL));
        }
    }

    #[test]
    fn numbers_come_back() {
        for number in NUMBERS {
            let mut settings = Settings::new();
            assert_eq!(number.set(&mut settings, 1), Ok(()));
            assert_eq!(number.get(&settings), 1);
        }
    }

    #[test]
    fn numbers_have_bounds() {
        let mut settings = Settings::new();
        for (number, wrong) in [
            (Number::DecayInterval, 0),
            (Number::DecayInterval, u32::MAX),
            (Number::SlowDecay, 1_001),
            (Number::FastDecay, 1_001),
            (Number::LoadMode, 3),
            (Number::CpuMode, 3),
            (Number::MaxGuests, 65_536),
        ] {
            assert_eq!(number.set(&mut settings, wrong), Err(EINVAL));
        }
    }
}
