//! The command line of etcdctl, etcdutl and the proxies, with the syntax and texts of etcd's programs.
//!
//! A [`Program`] is a constant tree of [`Command`]s with their [`Flag`]s. [`dispatch`] turns a
//! command line into a task with its [`ParsedArgs`], a text to print, or a [`Failure`].
//!
//! Never in this crate: files, the network.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod quote;
mod flag_value;
mod flag;
mod pasted_flag;
mod parsed_args;
mod command;
mod command_line;
mod usage;
mod failure;
mod suggestion;
mod format;
mod table;
pub mod time;
mod complete;
mod dispatch;

pub use command::{Action, Arguments, Command, Program};
pub use command_line::Invocation;
pub use complete::{Blank, Lookup};
pub use dispatch::{API_VERSION, Dispatch, dispatch, dispatch_with_lookup};
pub use etcd_input::{printable, quote};
pub use failure::{Failure, print_error};
pub use flag::{Candidates, Flag};
pub use flag_value::Kind;
pub use format::{Format, size};
pub use parsed_args::ParsedArgs;
pub use pasted_flag::{pasted_flag, pasted_flag_message};
pub use quote::{printable_json, shell_word};
pub use table::table;
pub use usage::usage;
