//! The program behind `cargo xtask torture`.

use std::process::ExitCode;

use clap::Parser as _;
use etcd_tests::torture::{self, Options, Report, Violation};

fn main() -> ExitCode {
    let mut options = Options::parse();
    if options.faults.is_empty() {
        options.faults.extend(options.defect.map(torture::Defect::revealing_fault));
    }
    println!("seed {}", options.seed);
    match torture::run(&options, |line| println!("{line}")) {
        Ok(Report { operations, unanswered, leases, locks, .. }) => {
            println!(
                "no violation in {operations} operations ({unanswered} unanswered), {leases} \
                 leases and {locks} locks"
            );
            ExitCode::SUCCESS
        }
        Err(Violation { property, evidence }) => {
            println!("{property:?} is violated: {evidence}");
            ExitCode::FAILURE
        }
    }
}
