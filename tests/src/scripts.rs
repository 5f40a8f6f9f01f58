//! Scripts of commands and of HTTP requests, with their expected output.

mod transcript;
pub mod script;
pub mod http_script;
