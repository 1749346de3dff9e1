//! Passes the linker flags that redirect glommio's kernel calls; see `engine/ring`.

include!("link.rs");

fn main() {
    link_ring();
}
