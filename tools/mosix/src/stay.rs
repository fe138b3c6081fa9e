// SPDX-License-Identifier: GPL-2.0-only
//! Stay reasons: the names in `/proc/PID/cantmove` and what they mean.

/// What a stay reason means, or `None` if this version does not know it.
pub fn meaning(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "aio" => "uses asynchronous I/O",
        "amx" => "has requested AMX tile state",
        "clone_vm" => "shares its address space with another process, as after vfork",
        "closed_fd" => "has a thread blocked on a closed file descriptor",
        "compat" => "is a 32-bit program",
        "debug" => "uses a debugging or CPU control feature, such as hardware breakpoints",
        "direct_io" => "has access to I/O ports",
        "guard" => "has guard regions in a file mapping or in shared memory",
        "guest" => "is a guest, which only its home node controls",
        "hugetlb" => "uses hugetlbfs pages",
        "init" => "is the init process",
        "io_uring" => "uses io_uring",
        "lam" => "uses tagged addresses (LAM)",
        "nbd" => "serves a network block device, which migration would disconnect",
        "ldt" => "has its own local descriptor table",
        "mlock" => "has locked memory",
        "mmap_dev" => "maps a device",
        "monkey" => "maps a file that other processes can write",
        "mseal" => "has sealed memory mappings",
        "perf" => "is monitored by perf events",
        "pinned" => "has pinned memory",
        "pkey" => "uses memory protection keys",
        "ptrace" => "is being traced",
        "rt_sched" => "has a real-time scheduling policy",
        "seccomp" => "has a seccomp filter with a supervisor, or is in strict seccomp mode",
        "shm" => "uses memory shared with processes that cannot migrate with it",
        "shstk" => "has a shadow stack",
        "system" => "is a kernel thread",
        "time_ns" => "runs in a time namespace",
        "userfaultfd" => "has memory registered with userfaultfd",
        _ => return None,
    })
}

/// What a user can do about a stay reason, if anything.
pub fn remedy(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "io_uring" => {
            "most programs work without io_uring: start this one with \"mosrun --no-io-uring\", \
             or disable io_uring on the node with \"sysctl kernel.io_uring_disabled=2\""
        }
        "seccomp" => {
            "only strict mode and filters with a user-space supervisor prevent migration: \
             use an ordinary filter"
        }
        _ => return None,
    })
}

/// Stay reasons as a sentence about "it", each with its name.
pub fn sentence<'a>(reasons: impl IntoIterator<Item = &'a str>) -> String {
    let one = |name| match meaning(name) {
        Some(meaning) => format!("{meaning} ({name})"),
        None => format!("has the stay reason {name}"),
    };
    let all: Vec<_> = reasons.into_iter().map(one).collect();
    format!("it {}", all.join(" and "))
}

#[cfg(test)]
mod tests {
    use super::{meaning, sentence};

    #[test]
    fn known_and_unknown() {
        assert_eq!(meaning("mlock"), Some("has locked memory"));
        assert_eq!(meaning("Mlock"), None);
        let text = sentence(["mlock", "new"]);
        assert_eq!(text, "it has locked memory (mlock) and has the stay reason new");
    }

    #[test]
    fn every_reason_of_the_kernel_is_known() {
        let kernel = include_str!("../../../openmosix/process/stay.rs");
        let names: Vec<&str> = kernel
            .lines()
            .filter(|line| line.trim_start().starts_with("(bindings::OPENMOSIX_STAY_"))
            .filter_map(|line| line.split('"').nth(1))
            .collect();
        assert!(names.len() > 20, "{names:?}");
        for name in names {
            assert!(meaning(name).is_some(), "{name}");
        }
    }
}
