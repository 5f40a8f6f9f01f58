//! The command `history`.

pub(super) mod pages;
pub(super) mod diff;
pub(super) mod listing;

use etcd_cli::{Flag, Format, Kind, ParsedArgs};
use etcd_console::{Command, KEY_VALUE, Result, run};

use self::listing::Listing;
use self::pages::{Detail, Start};
use crate::past::keys::Keys;
use crate::past::reader::PastReader;
use crate::past::tenant;

/// The command is hidden so that `h` still stands for `help`.
pub const HISTORY: Command = Command {
    name: "history",
    synopsis: "history [options] <key> [range_end] [flags]",
    about: "Shows when keys were changed or locks were taken, and by whom",
    examples: "  # What has changed since yesterday?
  etcdctl history --prefix /app/ --since yesterday --diff

  # Who holds the lock 'deploy'? The oldest key below its name does, and the others wait
  etcdctl history \"$(etcdctl get --prefix deploy/ --sort-by CREATE --limit 1 --keys-only)\"",
    is_hidden: true,
    group: KEY_VALUE,
    action: run!(history),
    flags: &[
        Flag::new("diff", Kind::Bool, "false", "show how each value changed"),
        Keys::MATCH,
        Flag::new("prefix", Kind::Bool, "false", "show all keys with this prefix"),
        pages::REV,
        pages::SINCE,
        tenant::FLAG,
    ],
    ..Command::EMPTY
};

async fn history(args: &ParsedArgs) -> Result {
    let keys = Keys::of(args)?;
    let has_diff = args.is_true("diff");
    let since = pages::since(args)?;
    let (reader, printer) = PastReader::connect(args, keys).await?;
    let mut listing = Listing::new(printer, has_diff)?;
    let detail = match printer.format {
        _ if has_diff => Detail::BothValues,
        Format::Simple | Format::Table => Detail::Keys,
        _ => Detail::NewValues,
    };
    let start = Start::of(args, &reader, since).await?;
    pages::read(&reader, start, detail, |_| true, |page| listing.add(page)).await?;
    listing.finish()
}
