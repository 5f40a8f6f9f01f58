//! `etcdctl`: etcd's command line client.
//!
//! It has the same arguments, output and exit codes as etcd's own program.

mod scan;
mod commands;

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::process::ExitCode;

use etcd_cli::{Dispatch, Failure, Invocation, dispatch_with_lookup};
use etcd_console::{Result, exit_code, terminal};

fn main() -> ExitCode {
    run().map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

fn run() -> Result {
    terminal::exit_at_signals()?;
    let args: Vec<Vec<u8>> = std::env::args_os().skip(1).map(OsString::into_vec).collect();
    let flags = Invocation::of(commands::PROGRAM, &args).command().flags;
    let has_exit_code = exit_code::is_given(flags, &args);
    let adjust = |failure| if has_exit_code { exit_code::distinguish(failure) } else { failure };
    let dispatched = dispatch_with_lookup(commands::PROGRAM, &args, commands::completion::lookup);
    match dispatched.map_err(|failure| Failure::silent(adjust(failure).status))? {
        Dispatch::Print(text) => terminal::print(text),
        Dispatch::Run(task, args) => {
            // The command runs on this thread, and may block on the terminal or on a file. The
            // worker keeps connections and leases alive meanwhile.
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()?;
            let outcome = runtime.block_on(task(&args));
            // A name lookup or a read of stdin may still be blocked.
            runtime.shutdown_background();
            outcome.map_err(adjust)
        }
    }
}
