//! Where settings come from: the command line, variables and a configuration file.

pub(crate) mod yaml_document;
pub(crate) mod variables;
pub(crate) mod command_line;
