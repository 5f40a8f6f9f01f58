//! Reads files in YAML, in JSON and in the syntax of systemd's environment files.

pub(crate) mod yaml_parser;
pub(crate) mod yaml;
pub(crate) mod env_file;
pub(crate) mod config_file;
pub(crate) mod yaml_merge;
