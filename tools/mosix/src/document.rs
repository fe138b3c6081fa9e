// SPDX-License-Identifier: GPL-2.0-only
//! The envelope of every JSON document that the programs print and the daemon serves.

use serde::ser::{Serialize, SerializeMap, Serializer};

/// The version of all documents. It increases when a field changes its meaning or is removed.
pub const VERSION: u32 = 1;

/// Serializes as `{"version": 1, NAME: VALUE}`.
pub struct Document<'a, T> {
    /// The name of the value.
    pub name: &'static str,
    /// The content.
    pub value: &'a T,
}

impl<T: Serialize> Serialize for Document<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(2))?;
        map.serialize_entry("version", &VERSION)?;
        map.serialize_entry(self.name, self.value)?;
        map.end()
    }
}
