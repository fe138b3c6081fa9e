// SPDX-License-Identifier: GPL-2.0-only
//! The syntax of GNU make's `MAKEFLAGS`.
//!
//! Blanks separate words, a backslash escapes the next byte, and `--` ends the options. The first
//! word may be a group of short options without a dash.

/// Short options that require an argument, in the same word or in the next one.
const REQUIRED_ARGUMENT: &[u8] = b"CEfIoW";

/// Short options, except `-j`, that take the rest of the word as an optional argument.
const OPTIONAL_ARGUMENT: &[u8] = b"lO";

/// Returns whether `flags` set a number of jobs or name a jobserver.
pub fn sets_jobs(flags: &[u8]) -> bool {
    let flags = with_dash(flags);
    let mut words = words(&flags);
    while let Some(word) = words.next() {
        if let Some(long) = word.strip_prefix(b"--") {
            let name = long.split(|byte| *byte == b'=').next().unwrap_or_default();
            if matches!(name, b"jobs" | b"jobserver-auth" | b"jobserver-fds") {
                return true;
            }
        } else if let Some(letters) = word.strip_prefix(b"-") {
            for (index, letter) in letters.iter().enumerate() {
                if *letter == b'j' {
                    return true;
                }
                let required = REQUIRED_ARGUMENT.contains(letter);
                if required && index + 1 == letters.len() {
                    words.next();
                }
                if required || OPTIONAL_ARGUMENT.contains(letter) {
                    break;
                }
            }
        }
    }
    false
}

/// Returns whether `flags` name a jobserver that uses a named pipe.
pub fn has_fifo_jobserver(flags: &[u8]) -> bool {
    words(flags).any(|word| word.starts_with(b"--jobserver-auth=fifo:"))
}

/// Returns `flags` with `-jCOUNT` in front, where it cannot become another option's argument.
pub fn with_jobs(flags: &[u8], count: u32) -> Vec<u8> {
    let flags = with_dash(flags);
    let separator = if flags.is_empty() { "" } else { " " };
    [format!("-j{count}{separator}").into_bytes(), flags].concat()
}

/// Returns `flags` with the dash that make implies before the first word.
fn with_dash(flags: &[u8]) -> Vec<u8> {
    let flags = flags.trim_ascii_start();
    match words(flags).next() {
        Some(first) if !first.starts_with(b"-") && !first.contains(&b'=') => [b"-", flags].concat(),
        _ => flags.to_vec(),
    }
}

/// Returns the words before `--`, with their escapes.
fn words(flags: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut escaped = false;
    let is_separator = move |byte: &u8| {
        let separates = !escaped && matches!(byte, b' ' | b'\t');
        escaped = !escaped && *byte == b'\\';
        separates
    };
    flags.split(is_separator).filter(|word| !word.is_empty()).take_while(|word| *word != b"--")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_job_options() {
        for flags in [
            "-j",
            "j3",
            " kj3",
            "k -sj 3",
            "--jobs",
            "--jobs=3",
            "A=1\t-j3",
            "-I dir -j3",
            "-l -j3",
            r"-Idir\\ -j3",
            "s --jobserver-auth=fifo:/tmp/fifo",
            "--jobserver-fds=3,4",
        ] {
            assert!(sets_jobs(flags.as_bytes()), "{flags}");
        }
    }

    #[test]
    fn ignores_arguments_and_variables() {
        for flags in [
            "",
            "ks",
            "jobs=3",
            "-Iproject",
            "-I -j",
            "--just-print",
            "--jobserver-style=pipe",
            r"A=x\ -j3",
            "k -- A=1 -j3",
        ] {
            assert!(!sets_jobs(flags.as_bytes()), "{flags}");
        }
    }

    #[test]
    fn keeps_other_flags_valid() {
        for (flags, expected) in [
            ("", "-j8"),
            (" ", "-j8"),
            ("ks", "-j8 -ks"),
            (" k -- A=1", "-j8 -k -- A=1"),
            (" -- A=1", "-j8 -- A=1"),
            ("A=1", "-j8 A=1"),
            ("--trace", "-j8 --trace"),
        ] {
            assert_eq!(with_jobs(flags.as_bytes(), 8), expected.as_bytes(), "{flags}");
        }
    }
}
