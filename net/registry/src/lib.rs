//! The schema registry's rules and ids, without I/O.
