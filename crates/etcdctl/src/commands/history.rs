//! The command `history`.

pub(super) mod listing;

use std::collections::BTreeSet;

use etcd_cli::{Flag, Format, Kind, ParsedArgs, print_error, quote, time};
use etcd_proto::historypb::{Change, ChangesRequest, ChangesResponse};
use etcd_proto::mvccpb::event::EventType;

use self::listing::Listing;
use super::{Command, KEY_VALUE};
use crate::Result;
use crate::arguments::conflict;
use crate::past::keys::Keys;
use crate::past::reader::{PastReader, Values, detach, is_lost};
use crate::past::time::{Found, GivenTime};

/// How many bytes of values `--diff` keeps for the next page. The archive is slow to give them again.
const KEPT_BYTES: usize = 64 << 20;

/// The command is hidden so that `h` still stands for `help`.
pub(super) const HISTORY: Command = Command {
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
        Flag::new("rev", Kind::Int, "0", "start at this revision"),
        Flag::new("since", Kind::Text, "", "start at this age (1h) or time ('2026-12-28 09:41')"),
    ],
    ..Command::EMPTY
};

async fn history(args: &ParsedArgs) -> Result {
    let (keys, has_diff) = (Keys::of(args)?, args.is_true("diff"));
    if args.is_set("rev") && args.is_set("since") {
        return Err(conflict("rev", "since"));
    }
    let since = args.is_set("since").then(|| GivenTime::of_flag(args, "since")).transpose()?;
    let (reader, printer) = PastReader::connect(args, keys.clone()).await?;
    let mut listing = Listing::new(printer, has_diff)?;
    let start = match since {
        Some(time) => Some(last_before(args, &reader, time).await?),
        None => None,
    };
    // Where the revision at that time is unknown, the pages begin before it.
    let mut awaited = start.filter(|it| !it.is_exact).map(|it| it.time_micros + 1);
    let mut request = ChangesRequest {
        key: keys.key,
        range_end: keys.range_end,
        first_revision: start.map_or(args.int("rev").max(1), |it| it.revision + 1),
        first_sub_revision: 0,
        last_revision: reader.current,
        keys_only: !has_diff && matches!(printer.format, Format::Simple | Format::Table),
    };
    let (mut values, mut unfinished) = (Values::new(), None);
    while request.first_revision != 0 {
        let mut page = next_page(&reader, &mut request, &mut unfinished).await?;
        let kept = values.values().map(|kv| size_of_val(kv) + kv.key.len() + kv.value.len());
        if page.gap.is_some() || kept.sum::<usize>() > KEPT_BYTES {
            values.clear();
        }
        if has_diff {
            add_previous_values(&reader, &mut page.changes, &mut values).await?;
        }
        page.changes.retain(|change| {
            // From then on, an earlier time only comes from a wrong clock.
            awaited.take_if(|time| change.time_micros >= *time);
            awaited.is_none() || change.time_micros == 0
        });
        listing.add(page)?;
    }
    listing.finish()
}

/// Finds the last revision before a time, and says on stderr how that was read. If this machine's clock and the
/// leader's differ, it takes the earlier reading, which leaves no change out.
async fn last_before(args: &ParsedArgs, reader: &PastReader, time: GivenTime) -> Result<Found> {
    let (found, by_own_clock) = time.just_before().find(reader).await?;
    let found = by_own_clock.filter(|own| own.time_micros < found.time_micros).unwrap_or(found);
    let since = time::format(found.time_micros + 1);
    print_error(&format!("--since {} is {since}\n", quote(args.text("since"))));
    Ok(found)
}

/// Reads a page of whole revisions, and moves the request past it. `unfinished` keeps the start of a
/// revision that goes on in the next page.
async fn next_page(
    reader: &PastReader,
    request: &mut ChangesRequest,
    unfinished: &mut Option<Change>,
) -> Result<ChangesResponse> {
    let mut page = reader.changes(request).await?;
    // A gap begins with the unfinished revision.
    if let Some(mut start) = unfinished.take().filter(|_| page.gap.is_none()) {
        if page.changes.first().is_some_and(|rest| rest.revision == start.revision) {
            start.events.extend(page.changes.remove(0).events);
        }
        page.changes.insert(0, start);
    }
    *unfinished = page.changes.pop_if(|last| last.revision == page.next_revision);
    request.first_revision = page.next_revision;
    request.first_sub_revision = std::mem::take(&mut page.next_sub_revision);
    Ok(page)
}

/// Sets `prev_kv` in the events of a page, where that is still known. `values` caches the values
/// that some keys had before this page.
async fn add_previous_values(
    reader: &PastReader,
    changes: &mut [Change],
    values: &mut Values,
) -> Result {
    let Some(before) = changes.first().map(|first| first.revision - 1) else { return Ok(()) };
    let kvs = changes.iter().flat_map(|change| &change.events).flat_map(|event| &event.kv);
    let mut seen = BTreeSet::new();
    let older = kvs.filter(|kv| seen.insert(&kv.key) && kv.version != 1).map(|kv| kv.key.clone());
    let unknown = older.filter(|key| !values.contains_key(key)).collect();
    match reader.values(unknown, before).await {
        Ok(found) => {
            let mut found = found.unwrap_or_default();
            reader.recover_lost(&mut found, before).await;
            values.extend(found.into_iter().filter(|(_, kv)| !is_lost(kv)));
        }
        // Damage in the archive must not hide the changes after it.
        Err(failure) => {
            print_error(&format!("cannot read revision {before}: {}\n", failure.message))
        }
    }
    for event in changes.iter_mut().flat_map(|change| &mut change.events) {
        let Some(kv) = &event.kv else { continue };
        event.prev_kv = match event.r#type() {
            EventType::Put => values.insert(kv.key.to_vec().into(), detach(kv.clone())),
            EventType::Delete => values.remove(&kv.key),
        };
    }
    Ok(())
}
