//! Links optimized builds with `rare_code.ld`.

use std::{env, fs, io};

fn main() -> io::Result<()> {
    let variable = |name| env::var(name).unwrap_or_default();
    // Not every linker knows `INSERT`, so a build that chooses its own does without the script.
    let has_default_linker = variable("RUSTC_LINKER").is_empty()
        && !["-fuse-ld", "--ld-path", "linker"]
            .iter()
            .any(|flag| variable("CARGO_ENCODED_RUSTFLAGS").contains(flag));
    let is_optimized = variable("OPT_LEVEL") != "0";
    if variable("CARGO_CFG_TARGET_OS") == "linux" && is_optimized && has_default_linker {
        // A copy, since the target directory may outlive this checkout.
        let script = format!("{}/rare_code.ld", variable("OUT_DIR"));
        fs::write(&script, include_str!("rare_code.ld"))?;
        println!("cargo::rustc-link-arg-bins=-T{script}");
    }
    println!("cargo::rerun-if-changed=build.rs");
    Ok(())
}
