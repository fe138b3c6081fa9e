// SPDX-License-Identifier: GPL-2.0-only
//! `--no-io-uring`: make a program fall back to ordinary system calls, which can be forwarded.

use std::io;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W};
use seccompiler::sock_filter;

/// The offset of the call number in `struct seccomp_data`.
const NUMBER: u32 = 0;

/// Makes `io_uring_setup()` fail with `ENOSYS` in this process and its descendants.
///
/// The call has the same number in 32-bit programs. A filter compiled by `seccompiler` would kill
/// those, so this one does not check the architecture.
pub fn disable() -> io::Result<()> {
    let instruction = |code: u32, k, jf| sock_filter { code: code as u16, jt: 0, jf, k };
    let program = [
        instruction(BPF_LD | BPF_W | BPF_ABS, NUMBER, 0),
        instruction(BPF_JMP | BPF_JEQ | BPF_K, libc::SYS_io_uring_setup as u32, 1),
        instruction(BPF_RET | BPF_K, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32, 0),
        instruction(BPF_RET | BPF_K, libc::SECCOMP_RET_ALLOW, 0),
    ];
    seccompiler::apply_filter(&program).map_err(io::Error::other)
}
