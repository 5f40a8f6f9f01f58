//! The commands `put`, `del` and `compaction`.

use std::io::ErrorKind;
use std::time::Duration;

use etcd_cli::{
    Failure, Flag, Kind, ParsedArgs, pasted_flag, pasted_flag_message, print_error, quote,
};
use etcd_console::arguments::{at_most, bad_id, exactly, exclusive, parse_int};
use etcd_console::settings::{connect, max_input_bytes};
use etcd_console::terminal::{print, with_spinner};
use etcd_console::{Command, KEY_VALUE, Result, run};
use etcd_proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest};

use super::get::keys;

/// The time to cancel the deletion of a range.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
pub(super) const NO_VALUE: &str =
    "put command needs 1 argument and input from stdin or 2 arguments";

pub(crate) const PUT: Command = Command {
    name: "put",
    synopsis: "put [options] <key> <value> (<value> can also be given from stdin) [flags]",
    about: "Puts the given key into the store",
    description: include_str!("help/put.txt").trim_ascii_end(),
    group: KEY_VALUE,
    action: run!(put),
    flags: PUT_FLAGS,
    ..Command::EMPTY
};

const PUT_FLAGS: &[Flag] = &[
    Flag::new("ignore-lease", Kind::Bool, "false", "updates the key using its current lease"),
    Flag::new("ignore-value", Kind::Bool, "false", "updates the key using its current value"),
    Flag::new("lease", Kind::Text, "0", "lease ID (in hexadecimal) to attach to the key"),
    Flag::new(
        "prev-kv",
        Kind::Bool,
        "false",
        "return the previous key-value pair before modification",
    ),
];

pub(crate) const DEL: Command = Command {
    name: "del",
    synopsis: "del [options] <key> [range_end] [flags]",
    about: "Removes the specified key or range of keys [key, range_end)",
    group: KEY_VALUE,
    action: run!(del),
    flags: DEL_FLAGS,
    ..Command::EMPTY
};

const DEL_FLAGS: &[Flag] = &[
    Flag::new(
        "from-key",
        Kind::Bool,
        "false",
        "delete keys that are greater than or equal to the given key using byte compare",
    ),
    Flag::new("prefix", Kind::Bool, "false", "delete keys with matching prefix"),
    Flag::new("prev-kv", Kind::Bool, "false", "return deleted key-value pairs"),
    Flag::new("range", Kind::Bool, "false", "delete range of keys"),
];

pub(crate) const COMPACTION: Command = Command {
    name: "compaction",
    synopsis: "compaction [options] <revision> [flags]",
    about: "Compacts the event history in etcd",
    group: KEY_VALUE,
    action: run!(compaction),
    flags: &[Flag::new(
        "physical",
        Kind::Bool,
        "false",
        "'true' to wait for compaction to physically remove all old revisions",
    )],
    ..Command::EMPTY
};

async fn put(args: &ParsedArgs) -> Result {
    let request = put_request(args, max_input_bytes(args))?;
    let (client, printer) = connect(args).await?;
    let response = client.timed().call(request).await?;
    printer.print(&response, printer.put(&response))
}

pub(super) fn too_much_input() -> Failure {
    Failure::error("standard input is too large for a request: see --max-request-bytes")
}

pub(super) fn put_request(args: &ParsedArgs, max_input_bytes: u64) -> Result<PutRequest> {
    let missing = || Failure::bad_arguments(NO_VALUE);
    let key = args.raw_arguments.first().ok_or_else(missing)?;
    at_most(args, 2)?;
    let ignore_value = args.is_true("ignore-value");
    let value = match (args.raw_arguments.get(1), ignore_value) {
        (Some(_), true) => {
            return Err(Failure::bad_arguments(
                "put command needs only 1 argument when 'ignore-value' is set",
            ));
        }
        (Some(value), false) => value.clone(),
        (None, true) => Vec::new(),
        (None, false) => match etcd_input::read_to_end(std::io::stdin(), max_input_bytes) {
            Ok(value) if !value.is_empty() => value,
            Err(error) if error.kind() == ErrorKind::FileTooLarge => return Err(too_much_input()),
            _ => return Err(missing()),
        },
    };
    Ok(PutRequest {
        key: key.clone().into(),
        value: value.into(),
        lease: parse_int(&args.text("lease"), 16).map_err(|reason| bad_id("lease ID", &reason))?,
        prev_kv: args.is_true("prev-kv"),
        ignore_value,
        ignore_lease: args.is_true("ignore-lease"),
    })
}

async fn del(args: &ParsedArgs) -> Result {
    let request = delete_request(args)?;
    let (client, printer) = connect(args).await?;
    let response = client.timed().call(request).await?;
    printer.print(&response, printer.delete(&response))
}

pub(super) fn delete_request(args: &ParsedArgs) -> Result<DeleteRangeRequest> {
    if !matches!(args.arguments.len(), 1 | 2) {
        return Err(Failure::bad_arguments(
            "del command needs one argument as key and an optional argument as range_end",
        ));
    }
    // Such a dash sorts after all of ASCII, so even a misspelt flag would delete every later key.
    if let [_, end] = &args.arguments[..]
        && pasted_flag(end).is_some()
        && args.separator.is_none_or(|before| before == 2)
    {
        return Err(Failure::bad_arguments(pasted_flag_message(end)));
    }
    exclusive(args, "prefix", "from-key")?;
    let (key, range_end) = keys(args)?;
    if args.arguments.len() == 2 && !args.is_true("range") {
        print_error(&format!(
            "Warning: Keys between {} and {} will be deleted. Please interrupt the command within \
             next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.\n",
            quote(&key),
            quote(&range_end)
        ));
        std::thread::sleep(GRACE_PERIOD);
    }
    Ok(DeleteRangeRequest { key, range_end, prev_kv: args.is_true("prev-kv") })
}

async fn compaction(args: &ParsedArgs) -> Result {
    let [revision] = exactly(args, "compaction command needs 1 argument")?;
    let revision = parse_int(&revision, 10).map_err(Failure::error)?;
    let (client, _) = connect(args).await?;
    let request = CompactionRequest { revision, physical: args.is_true("physical") };
    with_spinner("compacting".to_owned(), client.timed().call(request)).await?;
    print(format!("compacted revision {revision}\n"))
}
