//! Links optimized builds with `rare_code.ld`.

use std::env;

fn main() {
    let variable = |name| env::var(name).unwrap_or_default();
    // Not every linker knows `INSERT`, so a build that chooses its own does without the script.
    let has_default_linker = variable("RUSTC_LINKER").is_empty()
        && !["-fuse-ld", "--ld-path", "linker"]
            .iter()
            .any(|flag| variable("CARGO_ENCODED_RUSTFLAGS").contains(flag));
    if variable("CARGO_CFG_TARGET_OS") == "linux"
        && variable("OPT_LEVEL") != "0"
        && has_default_linker
    {
        println!("cargo::rustc-link-arg-bins=-T{}/rare_code.ld", variable("CARGO_MANIFEST_DIR"));
    }
    println!("cargo::rerun-if-changed=rare_code.ld");
}
