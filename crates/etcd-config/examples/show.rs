//! Prints the values that etcd's flags get from the given flags, variables and file. It leaves out the
//! flags that etcd does not have.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "printing is what it is for")]

use std::process::ExitCode;

use etcd_config::{Action, ServerConfig};

fn main() -> ExitCode {
    let args = std::env::args_os().skip(1);
    match ServerConfig::load(args, std::env::vars_os(), || None) {
        Ok(Action::Run { config, warnings }) => {
            for warning in warnings {
                eprintln!("{:?}: {} {:?}", warning.level, warning.message, warning.fields);
            }
            println!("{}", serde_json::Value::Object(config.fields()));
            ExitCode::SUCCESS
        }
        Ok(Action::Help(text)) => {
            println!("{text}");
            ExitCode::SUCCESS
        }
        Ok(_) => {
            println!("etcd-config {}", env!("CARGO_PKG_VERSION"));
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(error.exit_status())
        }
    }
}
