//! Reads the files and the input that users give, within a bound, and quotes their text for messages.
//!
//! Never in this crate: the meaning of a file, a member's own data.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod bounded;
mod text;
mod password;
mod quote;

pub use bounded::{MAX_FILE_BYTES, read_file, read_line, read_to_end};
pub use password::{MAX_PASSWORD_BYTES, read_password};
pub use quote::{is_printable, printable, quote, quote_list};
pub use text::{NotText, decode, decoder, read_text};
