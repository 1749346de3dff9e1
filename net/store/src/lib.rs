//! The client of the object store that tiered storage uses.
