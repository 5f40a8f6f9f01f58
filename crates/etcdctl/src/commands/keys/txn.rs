//! The command `txn`, and the syntax of its input.

use std::io::ErrorKind;

use etcd_cli::{Failure, Flag, Invocation, Kind, ParsedArgs, Program, print_error, quote, usage};
use etcd_client_core::log::log;
use etcd_console::arguments::{exactly, parse_int};
use etcd_console::settings::{connect, max_input_bytes};
use etcd_console::terminal::{MAX_INPUT_BYTES, print, read_line_within};
use etcd_console::words::{split, take_literal, take_word};
use etcd_console::{Command, KEY_VALUE, Result, Task, run};
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};

use super::{get, write};

pub(crate) const TXN: Command = Command {
    name: "txn",
    synopsis: "txn [options] [flags]",
    about: "Txn processes all the requests in one transaction",
    description: include_str!("help/txn.txt").trim_ascii_end(),
    group: KEY_VALUE,
    action: run!(txn),
    flags: &[Flag::new(
        "interactive",
        Kind::Bool,
        "false",
        "Input transaction in interactive mode",
    )
    .shorthand('i')],
    ..Command::EMPTY
};

/// The commands that a transaction may contain.
const OPERATIONS: &Program<Task> = &Program {
    root: Command { subcommands: &[write::PUT, get::GET, write::DEL], ..Command::EMPTY },
};

async fn txn(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "txn command does not accept argument")?;
    let (client, printer) = connect(args).await?;
    let room = &mut max_input_bytes(args);
    let request = TxnRequest {
        compare: section(args, room, "compares:\n", comparison)?,
        success: section(args, room, "success requests (get, put, del):\n", operation)?,
        failure: section(args, room, "failure requests (get, put, del):\n", operation)?,
    };
    let response = client.call(request).await?;
    printer.print(&response, printer.txn(&response))
}

/// Parses the lines up to an empty one. `room` is how much input may still follow.
fn section<T>(
    args: &ParsedArgs,
    room: &mut u64,
    prompt: &str,
    parse: fn(&[u8]) -> Result<T>,
) -> Result<Vec<T>> {
    if args.is_true("interactive") {
        print(prompt)?;
    }
    let mut items = Vec::new();
    loop {
        let line = read_line_within(*room);
        if line.as_ref().is_err_and(|error| error.kind() == ErrorKind::FileTooLarge) {
            return Err(write::too_much_input());
        }
        *room -= line.as_ref().map_or(0, |line| line.len() as u64);
        // The input may have been cut off, so its end does not commit the transaction.
        let line = line.inspect_err(|_| {
            let message =
                "nothing was sent: each of the three sections must end with an empty line";
            log("warn", message, &[("unfinished", prompt.trim_end_matches([':', '\n']))]);
        });
        match line.map_err(Failure::invalid_input)?.trim_ascii() {
            [] => return Ok(items),
            line => items.push(parse(line)?),
        }
    }
}

fn operation(line: &[u8]) -> Result<RequestOp> {
    let words = split(line)?;
    if words.len() < 2 {
        return Err(invalid("compare request", line));
    }
    let invocation = Invocation::of(OPERATIONS, &words);
    let name = invocation.command().name;
    let args = match invocation.parse() {
        Ok(args) if !name.is_empty() && !args.is_true("help") => args,
        _ => {
            if !name.is_empty() {
                print_error(&(usage(&invocation) + "\n"));
            }
            return Err(invalid("request", line));
        }
    };
    let request = match name {
        "get" => Request::RequestRange(get::request(&args)?),
        "del" => Request::RequestDeleteRange(write::delete_request(&args)?),
        // The rest of the input is the transaction, not a value.
        _ if args.arguments.len() == 1 && !args.is_true("ignore-value") => {
            return Err(Failure::bad_arguments(write::NO_VALUE));
        }
        _ => Request::RequestPut(write::put_request(&args, MAX_INPUT_BYTES)?),
    };
    Ok(RequestOp { request: Some(request) })
}

/// Parses `target("key") operator "value"`.
fn comparison(line: &[u8]) -> Result<Compare> {
    let lossy = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let malformed = |detail: &str| {
        Failure::invalid_input(format!("malformed comparison: {}{detail}", lossy(line)))
    };
    let open = line.iter().position(|&byte| byte == b'(').ok_or_else(|| malformed(""))?;
    let (target, mut rest) = (lossy(&line[..open]), &line[open + 1..]);
    let incomplete = |key: &[u8], operator: &str| {
        malformed(&format!("; got {target}({}) {operator} \"\"", quote(key)))
    };
    let key = take_literal(&mut rest).ok_or_else(|| incomplete(b"", ""))?;
    if take_word(&mut rest) != b")" {
        return Err(incomplete(&key, ""));
    }
    rest = rest.trim_ascii_start();
    let operator = lossy(take_word(&mut rest));
    let value = take_literal(&mut rest).ok_or_else(|| incomplete(&key, &operator))?;
    if !rest.is_empty() {
        return Err(malformed(" (text follows the value: give each comparison its own line)"));
    }
    let number =
        |radix| parse_int(&lossy(&value), radix).map_err(|_| invalid("compare request", line));
    let (target, operand) = match target.as_str() {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number(10)?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.into())),
        _ => return Err(malformed(&format!(" (unknown target {target})"))),
    };
    let result = match operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        "<" => CompareResult::Less,
        ">" => CompareResult::Greater,
        _ => return Err(malformed(&format!(" (unknown operator {operator})"))),
    };
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(operand),
        ..Compare::default()
    })
}

fn invalid(what: &str, line: &[u8]) -> Failure {
    Failure::invalid_input(format!("invalid txn {what}: {}", String::from_utf8_lossy(line)))
}
