//! Tests of the effects of commands on files.

#[path = "../fixtures/mod.rs"]
mod fixtures;
mod program;
mod restore;
mod manifest;
mod backup_key;
mod invalid_files;
mod defrag;
mod server_data_dir;
mod completion;
mod progress;
