//! Finds broker keys by name, in a hash table that the compiler builds.

use super::BROKER_TABLES;
use crate::table::Key;

pub(super) fn find(name: &str) -> Option<&'static Key> {
    let mut slot = first_slot(name);
    loop {
        let key = BY_NAME[slot]?;
        if key.name == name {
            return Some(key);
        }
        slot = (slot + 1) % SLOTS;
    }
}

/// Puts each key into the slot that its name hashes to, or into the next free slot.
const fn build() -> [Option<&'static Key>; SLOTS] {
    let mut slots: [Option<&'static Key>; SLOTS] = [None; SLOTS];
    let (mut tables, mut count) = (BROKER_TABLES, 0);
    while let [table, later_tables @ ..] = tables {
        let mut keys = *table;
        count += keys.len();
        assert!(count <= SLOTS / 4 * 3, "too many broker keys for their index: double SLOTS");
        while let [key, later_keys @ ..] = keys {
            let mut slot = first_slot(key.name);
            while slots[slot].is_some() {
                slot = (slot + 1) % SLOTS;
            }
            slots[slot] = Some(key);
            keys = later_keys;
        }
        tables = later_tables;
    }
    slots
}

/// FNV-1a.
const fn first_slot(name: &str) -> usize {
    let (mut bytes, mut hash) = (name.as_bytes(), 0x811c_9dc5_u32);
    while let [byte, later @ ..] = bytes {
        hash = (hash ^ *byte as u32).wrapping_mul(0x0100_0193);
        bytes = later;
    }
    hash as usize % SLOTS
}

const SLOTS: usize = 1024;
const BY_NAME: &[Option<&Key>; SLOTS] = &build();
