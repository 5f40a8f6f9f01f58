//! Runs a program on terminals, and still gives the test its two outputs as pipes.

use nix::pty::{OpenptyResult, Winsize, openpty};
use nix::sys::termios::{LocalFlags, OutputFlags, SetArg, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::process::{Child, Command};

const SIZE: Winsize = Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
/// Ctrl-D. Each ends one read, and a program may ask several times.
const END_OF_INPUT: &str = "\x04\x04\x04";

/// Standard input and output share one terminal, and standard error has another. `input` has whole lines.
pub(crate) fn spawn(mut command: Command, input: &str) -> io::Result<Child> {
    let (mut main, main_device) = open()?;
    let (errors, errors_device) = open()?;
    main.write_all([input, END_OF_INPUT].concat().as_bytes())?;
    command.stdin(main_device.try_clone()?).stdout(main_device).stderr(errors_device);
    let mut child = command.env("TERM", "xterm").env_remove("NO_COLOR").spawn()?;
    child.stdout = Some(forward(main)?.into());
    child.stderr = Some(forward(errors)?.into());
    Ok(child)
}

/// The test's end of a terminal, and the program's. It echoes no input, and adds no carriage returns.
fn open() -> io::Result<(File, OwnedFd)> {
    let OpenptyResult { master, slave } = openpty(&SIZE, None)?;
    let mut mode = tcgetattr(&slave)?;
    mode.local_flags.remove(LocalFlags::ECHO);
    mode.output_flags.remove(OutputFlags::OPOST);
    tcsetattr(&slave, SetArg::TCSANOW, &mode)?;
    // Unlike the originals, the copies are closed at an exec.
    Ok((master.try_clone()?.into(), slave.try_clone()?))
}

fn forward(mut terminal: File) -> io::Result<OwnedFd> {
    let (reader, mut writer) = io::pipe()?;
    // A terminal ends with an error once the last program has closed it.
    std::thread::spawn(move || io::copy(&mut terminal, &mut writer).is_ok());
    Ok(reader.into())
}
