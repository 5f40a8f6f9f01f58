//! Prints messages for the user.

/// Like `println!`, but ignores write errors, as after `| head`. A panic could leave a cluster half
/// started.
#[macro_export]
macro_rules! say {
    ($($arguments:tt)*) => {{
        use std::io::Write;
        let _ = writeln!(std::io::stdout(), $($arguments)*);
    }};
}
