// Included by the build script of each package whose programs, tests or benchmarks run the engine,
// because cargo passes link arguments only to the package that emits them.

/// Makes the linker redirect glommio's kernel calls through `engine/ring`.
///
/// With `ODRADEK_PLAIN_GLOMMIO=1` in the build's environment, nothing is redirected.
fn link_ring() {
    // Cargo reruns a script that it has compiled again. These lines keep other files from having that effect.
    println!("cargo::rerun-if-env-changed=ODRADEK_PLAIN_GLOMMIO");
    println!("cargo::rustc-check-cfg=cfg(plain_glommio)");
    // With this variable glommio builds another liburing, whose structs may differ from `layout.rs`.
    // glommio does not rebuild when the variable goes away, hence the `cargo clean`.
    println!("cargo::rerun-if-env-changed=GLOMMIO_LIBURING_DIR");
    if std::env::var_os("GLOMMIO_LIBURING_DIR").is_some() {
        println!(
            "cargo::error=GLOMMIO_LIBURING_DIR is set, but Odradek works only with the liburing that \
             glommio bundles; unset it, run `cargo clean`, and build again"
        );
    }
    if std::env::var_os("ODRADEK_PLAIN_GLOMMIO").is_some_and(|value| value == "1") {
        println!("cargo::rustc-cfg=plain_glommio");
        return;
    }
    for call in [
        "__sys_io_uring_setup",
        "io_uring_submit",
        "io_uring_wait_cqes",
        "realpath",
        "rust_io_uring_cqe_seen",
        "rust_io_uring_peek_cqe",
    ] {
        println!("cargo::rustc-link-arg=-Wl,--wrap={call}");
    }
    if std::env::var("CARGO_CFG_TARGET_ARCH").is_ok_and(|arch| arch == "x86_64") {
        println!("cargo::rustc-link-arg=-Wl,--wrap=syscall");
    }
}
