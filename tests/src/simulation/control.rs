//! The driver's commands to the simulation's library.

use std::fs::File;
use std::io::Write as _;

/// The library takes the writes to this file. It does not exist outside a simulation.
const FILE: &str = "/simulation/control";

/// The host of the driver, with its clients and the tools that it starts.
pub(super) const DRIVER_HOST: usize = 0;

/// The host of the member with this index.
pub(super) fn host(member: usize) -> usize {
    member + 1
}

/// Executes one command. A wrong one ends the run.
pub(super) fn send(command: &str) {
    let mut file = File::options().write(true).open(FILE).expect("the library is loaded");
    file.write_all(command.as_bytes()).expect("the library takes each command");
}
