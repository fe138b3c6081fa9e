// SPDX-License-Identifier: GPL-2.0-only

//! The events of `/proc/hpc/events`: their text, and the buffer that holds them.

pub mod line;
pub mod ring;
