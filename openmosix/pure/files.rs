// SPDX-License-Identifier: GPL-2.0-only

//! The rules of oMFS that do not concern leases: exports, users, record locks and retransmissions.

pub mod folders;
pub mod ranges;
pub mod replay;
pub mod user_table;
