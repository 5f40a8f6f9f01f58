//! Runs client libraries in other languages, each through a small program in `tests/clients`.

mod library;
mod driver;

pub use driver::Driver;
pub use library::Library;
