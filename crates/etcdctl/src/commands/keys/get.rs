//! The command `get`.

use bytes::Bytes;
use etcd_cli::{Candidates, Failure, Flag, Format, Kind, ParsedArgs, quote};
use etcd_client_core::key_range;
use etcd_client_core::method::RANGE_STREAM;
use etcd_console::arguments::{at_most, exclusive};
use etcd_console::output::Printer;
use etcd_console::output::range::RangePrinter;
use etcd_console::settings::connect;
use etcd_console::terminal::print;
use etcd_console::{Command, KEY_VALUE, Result, run};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};

use super::key_leases;

pub(crate) const GET: Command = Command {
    name: "get",
    synopsis: "get [options] <key> [range_end] [flags]",
    about: "Gets the key or a range of keys",
    group: KEY_VALUE,
    action: run!(get),
    flags: GET_FLAGS,
    ..Command::EMPTY
};

const GET_FLAGS: &[Flag] = &[
    Flag::new("consistency", Kind::Text, "l", "Linearizable(l) or Serializable(s)")
        .candidates(Candidates::Values(&["l", "s"])),
    Flag::new("count-only", Kind::Bool, "false", "Get only the count"),
    Flag::new(
        "from-key",
        Kind::Bool,
        "false",
        "Get keys that are greater than or equal to the given key using byte compare",
    ),
    Flag::new("keys-only", Kind::Bool, "false", "Get only the keys"),
    Flag::new("limit", Kind::Int, "0", "Maximum number of results"),
    Flag::new("max-create-rev", Kind::Int, "0", "Maximum create revision"),
    Flag::new("max-mod-rev", Kind::Int, "0", "Maximum modification revision"),
    Flag::new("min-create-rev", Kind::Int, "0", "Minimum create revision"),
    Flag::new("min-mod-rev", Kind::Int, "0", "Minimum modification revision"),
    Flag::new("order", Kind::Text, "", "Order of results; ASCEND or DESCEND (ASCEND by default)")
        .candidates(Candidates::Values(&["ASCEND", "DESCEND"])),
    Flag::new("prefix", Kind::Bool, "false", "Get keys with matching prefix"),
    Flag::new(
        "print-value-only",
        Kind::Bool,
        "false",
        "Only write values when using the \"simple\" output format",
    ),
    Flag::new("rev", Kind::Int, "0", "Specify the kv revision"),
    Flag::new("sort-by", Kind::Text, "", "Sort target; CREATE, KEY, MODIFY, VALUE, or VERSION")
        .candidates(Candidates::Values(&["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"])),
    Flag::new("stream", Kind::Bool, "false", "Use the RangeStream RPC"),
];

async fn get(args: &ParsedArgs) -> Result {
    let request = request(args)?;
    let (client, printer) = connect(args).await?;
    let complete = async |mut response: RangeResponse| {
        if request.keys_only && printer.format != Format::Simple {
            let revision = response.header.unwrap_or_default().revision;
            key_leases::fill(&client, &request, revision, &mut response.kvs).await;
        }
        response
    };
    if !args.is_true("stream") {
        let response = complete(client.timed().call(request.clone()).await?).await;
        let printer = check_format(args, printer)?;
        return match printer.format {
            Format::Table => print(printer.pair_table(&response.kvs)),
            Format::Simple => print(printer.pairs(&response.kvs)),
            _ => printer.print(&response, ""),
        };
    }
    let mut stream = client.timed().open(RANGE_STREAM, &request).await?;
    let mut output = RangePrinter::new(check_format(args, printer)?);
    // The timeout applies to each chunk, because the reader of the output sets the pace.
    while let Some(chunk) = client.timed().limit(stream.next::<RangeStreamResponse>()).await? {
        output.add(complete(chunk.range_response.unwrap_or_default()).await)?;
    }
    output.finish()
}

fn check_format(args: &ParsedArgs, printer: Printer) -> Result<Printer> {
    if args.is_true("count-only") && printer.format != Format::Fields {
        return Err(Failure::bad_arguments("--count-only is only for `--write-out=fields`"));
    }
    let omits_keys = args.is_true("print-value-only");
    if omits_keys && printer.format != Format::Simple {
        return Err(Failure::bad_arguments("print-value-only is only for `--write-out=simple`"));
    }
    Ok(Printer { omits_keys, ..printer })
}

pub(super) fn request(args: &ParsedArgs) -> Result<RangeRequest> {
    if args.arguments.is_empty() {
        return Err(Failure::bad_arguments(
            "get command needs one argument as key and an optional argument as range_end",
        ));
    }
    exclusive(args, "prefix", "from-key")?;
    exclusive(args, "keys-only", "count-only")?;
    let serializable = match args.text("consistency").as_str() {
        "l" => false,
        "s" => true,
        other => {
            return Err(Failure::unsupported(format!("unknown consistency flag {}", quote(other))));
        }
    };
    let (key, range_end) = keys(args)?;
    at_most(args, 2)?;
    let (order, target) = sorting(args)?;
    let [min_create_revision, max_create_revision] = revision_bounds(args, "Create")?;
    let [min_mod_revision, max_mod_revision] = revision_bounds(args, "Mod")?;
    Ok(RangeRequest {
        key,
        range_end,
        limit: args.int("limit"),
        revision: args.int("rev").max(0),
        sort_order: order.into(),
        sort_target: target.into(),
        serializable,
        keys_only: args.is_true("keys-only"),
        count_only: args.is_true("count-only"),
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    })
}

/// The key and range end of a `get` or `del` that has at least one argument.
pub(super) fn keys(args: &ParsedArgs) -> Result<(Bytes, Bytes)> {
    let key = &args.raw_arguments[0];
    match (args.raw_arguments.get(1), args.is_true("prefix"), args.is_true("from-key")) {
        (end, false, false) => Ok((key.clone().into(), end.cloned().unwrap_or_default().into())),
        (None, true, _) => Ok(key_range::with_prefix(key)),
        (None, false, true) => Ok(key_range::from_key(key)),
        (Some(_), ..) => Err(Failure::bad_arguments(
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
        )),
    }
}

fn sorting(args: &ParsedArgs) -> Result<(SortOrder, SortTarget)> {
    let (order, target) = (args.text("order"), args.text("sort-by"));
    let order = match order.to_uppercase().as_str() {
        "" => SortOrder::None,
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        _ => return Err(Failure::unsupported(format!("bad sort order {order}"))),
    };
    let target = match target.to_uppercase().as_str() {
        "" | "KEY" => SortTarget::Key,
        "CREATE" => SortTarget::Create,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return Err(Failure::unsupported(format!("bad sort target {target}"))),
    };
    // Asking for the natural order would make an old server read the whole range despite a limit.
    let is_natural = (order, target) == (SortOrder::Ascend, SortTarget::Key);
    Ok((if is_natural { SortOrder::None } else { order }, target))
}

fn revision_bounds(args: &ParsedArgs, kind: &str) -> Result<[i64; 2]> {
    let [min, max] = ["min", "max"]
        .map(|bound| args.int(&format!("{bound}-{}-rev", kind.to_lowercase())).max(0));
    if max > 0 && min > max {
        return Err(Failure::unsupported(format!(
            "getMin{kind}Rev(={min}) > getMax{kind}Rev(={max})"
        )));
    }
    Ok([min, max])
}
