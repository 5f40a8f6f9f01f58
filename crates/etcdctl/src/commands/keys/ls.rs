//! The command `ls`.

use bytes::Bytes;
use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs, table};
use etcd_console::arguments::at_most;
use etcd_console::output::json::Json as _;
use etcd_console::output::lines;
use etcd_console::settings::connect;
use etcd_console::terminal::{print, prompt_on_stderr};
use etcd_console::{Command, KEY_VALUE, Result, run};
use etcd_proto::etcdserverpb::RangeRequest;

use crate::scan::Scan;

/// The command is hidden so that etcd's commands keep their prefixes.
pub(crate) const LS: Command = Command {
    name: "ls",
    synopsis: "ls [prefix] [flags]",
    about: "Lists one level of keys, like a directory",
    description: "Lists the keys with a prefix, each up to its next slash. It reads no values.",
    examples: "  etcdctl ls\n  etcdctl ls /registry/ --count",
    is_hidden: true,
    group: KEY_VALUE,
    action: run!(ls),
    flags: &[Flag::new("count", Kind::Bool, "false", "also show the number of keys in each entry")],
    ..Command::EMPTY
};

async fn ls(args: &ParsedArgs) -> Result {
    prompt_on_stderr();
    at_most(args, 1)?;
    let root = args.raw_arguments.first().map_or(&[][..], Vec::as_slice);
    let has_counts = args.is_true("count");
    let (client, printer) = connect(args).await?;
    let client = client.patient();
    if matches!(printer.format, Format::Fields | Format::Protobuf) {
        return Err(Failure::unsupported("ls prints only text, a table or JSON"));
    }
    let row = |(name, keys): &(Bytes, i64)| {
        Vec::from_iter([printer.word(name)].into_iter().chain(has_counts.then(|| keys.to_string())))
    };
    let json = |(name, keys): &(Bytes, i64)| match has_counts {
        true => format!(r#"{{"name":{},"keys":{keys}}}"#, name.json()),
        false => format!(r#"{{"name":{}}}"#, name.json()),
    };
    let mut scan = Scan::of_names(root, root.len());
    let mut rows = Vec::new();
    while let Some(page) = scan.next(&client).await? {
        let mut entries = scan.entries(&page);
        if let Some((skipped, (_, keys))) =
            page.skipped.filter(|_| has_counts).zip(entries.last_mut())
        {
            *keys += client.timed().call(RangeRequest { count_only: true, ..skipped }).await?.count;
        }
        match printer.format {
            Format::Table => rows.extend(entries.iter().map(row)),
            Format::Json => print(lines(entries.iter().map(json)))?,
            _ => print(lines(entries.iter().map(|entry| row(entry).join(", "))))?,
        }
    }
    match printer.format {
        Format::Table => print(table(&["name", "keys"][..1 + usize::from(has_counts)], &rows)),
        _ => Ok(()),
    }
}
