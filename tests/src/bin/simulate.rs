//! The program behind `cargo xtask simulate`. It is the launcher, and under the library the driver of one run.

use std::process::ExitCode;

use clap::Parser as _;
use etcd_tests::simulation::{self, Options};
use etcd_tests::torture::Violation;

fn main() -> ExitCode {
    let options = Options::parse();
    let print = |line| println!("{line}");
    let result = if simulation::is_driver() {
        simulation::drive(&options, print).map_err(|Violation { property, evidence }| {
            format!("{property:?} is violated: {evidence}")
        })
    } else {
        simulation::run(&options, print).map_err(|error| format!("{error:#}"))
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            print(failure);
            ExitCode::FAILURE
        }
    }
}
