//! Passes the linker flags that the real runtime needs; see `engine/ring`.

include!("../engine/ring/link.rs");

fn main() {
    link_ring();
}
