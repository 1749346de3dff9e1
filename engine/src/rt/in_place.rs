//! Boxes a large future without moving it.

use std::pin::Pin;

/// As `Box::pin(make())`, which builds the future on the stack and then copies all of it, although only its
/// arguments are set. Here the memory comes first, so the compiler can pass it as the place for the result.
pub fn pin_in_place<F: Future>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), call(make)))
}

/// Only the result of a call is redirected to its final place.
#[inline(never)]
fn call<F>(make: impl FnOnce() -> F) -> F {
    make()
}
