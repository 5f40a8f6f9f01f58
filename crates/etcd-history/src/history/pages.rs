//! Reads the pages of a history, from a revision or a time up to the present.

use std::collections::BTreeSet;

use etcd_cli::{Flag, Kind, ParsedArgs, print_error, quote, time};
use etcd_console::Result;
use etcd_console::arguments::conflict;
use etcd_proto::historypb::{Change, ChangesRequest, ChangesResponse};
use etcd_proto::mvccpb::event::EventType;

use crate::past::reader::{PastReader, Values, detach, is_lost};
use crate::past::time::{Found, GivenTime};

pub(crate) const REV: Flag = Flag::new("rev", Kind::Int, "0", "start at this revision");
pub(crate) const SINCE: Flag =
    Flag::new("since", Kind::Text, "", "start at this age (1h) or time ('2026-12-28 09:41')");

/// How many bytes of values are kept for the next page. The archive is slow to give them again.
const KEPT_BYTES: usize = 64 << 20;

/// Where a history begins.
#[derive(Clone, Copy)]
pub(crate) struct Start {
    pub(crate) revision: i64,
    /// Set if the revision at the given time is unknown. The pages then begin earlier, and changes before this time
    /// are left out.
    awaited_micros: Option<i64>,
}

/// What the events have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    Keys,
    NewValues,
    /// Also `prev_kv`, where that is still known.
    BothValues,
}

/// Reads `--since`, which excludes `--rev`.
pub(crate) fn since(args: &ParsedArgs) -> Result<Option<GivenTime>> {
    if args.is_set("rev") && args.is_set("since") {
        return Err(conflict("rev", "since"));
    }
    args.is_set("since").then(|| GivenTime::of_flag(args, "since")).transpose()
}

impl Start {
    pub(crate) fn at(revision: i64) -> Start {
        Start { revision, awaited_micros: None }
    }

    /// The start that `--since` or `--rev` names.
    pub(crate) async fn of(
        args: &ParsedArgs,
        reader: &PastReader,
        since: Option<GivenTime>,
    ) -> Result<Start> {
        let Some(time) = since else { return Ok(Start::at(args.int("rev").max(1))) };
        let before = last_before(args, reader, time).await?;
        let awaited_micros = (!before.is_exact).then_some(before.time_micros + 1);
        Ok(Start { revision: before.revision + 1, awaited_micros })
    }
}

/// Passes each page to `visit`. It has whole revisions, with the events of the reader's keys that are wanted.
pub(crate) async fn read(
    reader: &PastReader,
    start: Start,
    detail: Detail,
    is_wanted: impl Fn(&[u8]) -> bool,
    mut visit: impl FnMut(ChangesResponse) -> Result,
) -> Result {
    let mut awaited = start.awaited_micros;
    let mut request = ChangesRequest {
        key: reader.keys.key.clone(),
        range_end: reader.keys.range_end.clone(),
        first_revision: start.revision,
        first_sub_revision: 0,
        last_revision: reader.current,
        keys_only: detail == Detail::Keys,
    };
    let mut values = Values::new();
    let mut unfinished = None;
    while request.first_revision != 0 {
        let mut page = next_page(reader, &mut request, &mut unfinished).await?;
        page.changes.retain_mut(|change| {
            change.events.retain(|event| event.kv.as_ref().is_some_and(|kv| is_wanted(&kv.key)));
            !change.events.is_empty()
        });
        let kept = values.values().map(|kv| size_of_val(kv) + kv.key.len() + kv.value.len());
        if page.gap.is_some() || kept.sum::<usize>() > KEPT_BYTES {
            values.clear();
        }
        if detail == Detail::BothValues {
            add_previous_values(reader, &mut page.changes, &mut values).await?;
        }
        page.changes.retain(|change| {
            // From then on, an earlier time only comes from a wrong clock.
            awaited.take_if(|time| change.time_micros >= *time);
            awaited.is_none() || change.time_micros == 0
        });
        visit(page)?;
    }
    Ok(())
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
        event.prev_kv.take_if(|kv| is_lost(kv));
    }
    Ok(())
}
