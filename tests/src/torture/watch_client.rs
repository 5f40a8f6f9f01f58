//! Watchers of all keys. They check what they get, and add it to the event log.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_proto::etcdserverpb as pb;
use futures_util::future::{self, Either};
use futures_util::stream::{self, Stream, StreamExt as _};
use pb::watch_create_request::FilterType;
use pb::watch_request::RequestUnion;

use super::event_log::FIRST_REVISION;
use super::history::{History, SharedHistory};
use super::pace::Pace;
use super::proxy::Proxy;
use super::violation::{Property, Violation};

const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// That of kube-apiserver, so that members also push progress.
pub(super) const SHORT_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
pub(super) const LONG_PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long a watcher with several members stays with one.
const STAY: Duration = Duration::from_millis(700);

/// Whether a watcher asks for progress notifications.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// It asks at this interval.
    Requested(Duration),
    NotRequested,
    /// It asks, and watches only deletions. A member pushes progress only past revisions without an event.
    RequestedWithoutPuts,
}

/// Watches until it is cancelled, and resumes at the next member after each stream. With one member
/// it keeps a stream as long as the member does, so a stream that hangs is noticed at the end.
pub(super) async fn run(members: Vec<Proxy>, progress: Progress, history: SharedHistory) {
    let watcher = (progress != Progress::RequestedWithoutPuts).then(|| {
        let watchers = &mut history.lock().watchers;
        watchers.push(FIRST_REVISION);
        watchers.len() - 1
    });
    for proxy in members.iter().cycle() {
        let stay = async {
            match members.len() {
                1 => future::pending().await,
                _ => history.pace.pause(STAY).await,
            }
        };
        if let Either::Left((checked, _)) =
            future::select(pin!(watch(proxy, watcher, progress, &history)), pin!(stay)).await
        {
            history.report(proxy.blame(checked));
        }
        history.pace.pause(RECONNECT_PAUSE).await;
    }
}

/// The requests of a stream with one watcher. With an interval, they go on to ask for progress.
pub(super) fn requests(
    create: pb::WatchCreateRequest,
    progress_interval: Option<Duration>,
    pace: Pace,
) -> impl Stream<Item = pb::WatchRequest> + Send + 'static {
    let later = stream::unfold(pace, move |pace| async move {
        match progress_interval {
            Some(interval) => pace.pause(interval).await,
            None => future::pending().await,
        }
        Some((RequestUnion::ProgressRequest(pb::WatchProgressRequest {}), pace))
    });
    let requests = stream::iter([RequestUnion::CreateRequest(create)]).chain(later);
    requests.map(|request| pb::WatchRequest { request_union: Some(request) })
}

/// `watcher` is its number in the history, if it must get every revision.
async fn watch(
    proxy: &Proxy,
    watcher: Option<usize>,
    progress: Progress,
    history: &SharedHistory,
) -> Result<(), Violation> {
    let create = pb::WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: watcher.map_or(0, |watcher| history.lock().watchers[watcher]),
        filters: Vec::from_iter(watcher.is_none().then_some(FilterType::Noput.into())),
        progress_notify: progress != Progress::NotRequested,
        ..Default::default()
    };
    let interval = match progress {
        Progress::Requested(interval) => Some(interval),
        Progress::NotRequested => None,
        Progress::RequestedWithoutPuts => Some(SHORT_PROGRESS_INTERVAL),
    };
    let unanswered = Arc::new(AtomicUsize::new(0));
    let asked = Arc::clone(&unanswered);
    let requests = requests(create, interval, history.pace.clone()).inspect(move |request| {
        if matches!(request.request_union, Some(RequestUnion::ProgressRequest(_))) {
            asked.fetch_add(1, Ordering::Relaxed);
        }
    });
    let Ok(mut responses) = proxy.watch(requests).await else { return Ok(()) };
    let mut reached = 0;
    while let Some(response) = responses.next().await {
        let mut events = response.events.iter().flat_map(|event| &event.kv);
        let is_overtaken = watcher.is_none() && events.any(|kv| kv.mod_revision <= reached);
        Property::WatchProgress
            .require(!is_overtaken, || format!("after revision {reached} comes {response:?}"))?;
        check_progress_never_falls(&mut reached, &response)?;
        watcher.map_or(Ok(()), |watcher| record(&mut history.lock(), watcher, &response))?;
        if response.canceled {
            break;
        }
        // Only progress for the whole stream has this id.
        if response.watch_id == -1 {
            if unanswered.load(Ordering::Relaxed) == 0 {
                history.lock().pushes += 1;
            } else {
                unanswered.fetch_sub(1, Ordering::Relaxed);
            }
        }
    }
    Ok(())
}

/// `reached` is the highest revision of an event or a progress notification on this stream.
fn check_progress_never_falls(
    reached: &mut i64,
    response: &pb::WatchResponse,
) -> Result<(), Violation> {
    if response.created || response.canceled {
        return Ok(());
    }
    let revision = match response.events.last().and_then(|event| event.kv.as_ref()) {
        Some(kv) => kv.mod_revision,
        None => response.header.unwrap_or_default().revision,
    };
    let has_fallen = response.events.is_empty() && revision < *reached;
    Property::WatchProgress
        .require(!has_fallen, || format!("after revision {reached} comes {response:?}"))?;
    *reached = revision.max(*reached);
    Ok(())
}

fn record(
    history: &mut History,
    watcher: usize,
    response: &pb::WatchResponse,
) -> Result<(), Violation> {
    let next = &mut history.watchers[watcher];
    let evidence = |next: i64| format!("watcher {watcher} expects {next}, and gets {response:?}");
    if response.compact_revision > 0 {
        let is_compacted = (*next + 1..=history.compacted).contains(&response.compact_revision);
        Property::WatchOrder.require(is_compacted, || evidence(*next))?;
        *next = history.events.first_event_from(response.compact_revision);
    } else if response.events.is_empty() && !response.created && !response.canceled {
        let revision = response.header.unwrap_or_default().revision;
        Property::WatchProgress.require(revision < *next, || evidence(*next))?;
    }
    let events: Vec<_> = response.events.iter().filter_map(|event| event.kv.clone()).collect();
    for events in events.chunk_by(|a, b| a.mod_revision == b.mod_revision) {
        Property::WatchOrder.require(events[0].mod_revision == *next, || evidence(*next))?;
        history.events.insert(*next, events.to_vec())?;
        *next += 1;
    }
    Ok(())
}
