//! Passes the linker flags that `engine/ring` needs, so that the binary has the production runtime.

include!("../engine/ring/link.rs");

fn main() {
    link_ring();
}
