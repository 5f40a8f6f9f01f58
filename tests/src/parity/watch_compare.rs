//! Compares the responses of two watch streams.
//!
//! etcd does not specify how a stream interleaves different watchers, or events and responses to
//! requests. So three things are compared separately, each in order: create and cancel responses,
//! progress responses, and the responses of each watcher.
//!
//! Each stream must also be valid by itself. A watcher gets nothing before its create response or
//! after its cancel response, and no event after a progress response that covers its revision.

use super::difference::{Difference, show};
use super::watch_log::{Kind, WatchLog, kind};
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use etcd_proto::mvccpb::Event;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};

/// An upper bound on the bytes that anonymising removes from a response header.
const IDENTITY_BYTES: usize = 64;

/// A watch log, split into the sequences that are compared.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Parts {
    controls: Vec<WatchResponse>,
    progress: Vec<WatchResponse>,
    watchers: BTreeMap<i64, Vec<WatchResponse>>,
}

/// The server implementation that produced a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Implementation {
    /// etcd 3.7 sets `prev_kv` in an event that all watchers share. So a watcher sometimes gets it
    /// only because another watcher requested it.
    Etcd,
    /// This project's server, which must send `prev_kv` only on request.
    Ours,
}

impl Implementation {
    /// Removes `prev_kv` from etcd's response to a watcher that did not request it.
    pub(crate) fn strip_stray_prev_kv(self, response: &mut WatchResponse) {
        if self == Implementation::Etcd {
            response.events.iter_mut().for_each(|event| event.prev_kv = None);
        }
    }
}

impl Parts {
    /// Splits a log. `watchers` holds the create request of each watcher.
    pub(crate) fn of(
        log: &WatchLog,
        watchers: &BTreeMap<i64, WatchCreateRequest>,
        implementation: Implementation,
    ) -> Parts {
        let mut parts = Parts::default();
        for response in &log.responses {
            let list = match kind(response) {
                Kind::Control => &mut parts.controls,
                Kind::Progress => &mut parts.progress,
                Kind::Events | Kind::Compacted | Kind::Notification => {
                    parts.watchers.entry(response.watch_id).or_default()
                }
            };
            list.push(response.clone());
        }
        for (id, responses) in &mut parts.watchers {
            let Some(watcher) = watchers.get(id) else { continue };
            if !watcher.prev_kv {
                responses
                    .iter_mut()
                    .for_each(|response| implementation.strip_stray_prev_kv(response));
            }
            if watcher.fragment {
                join_fragments(responses);
            }
        }
        parts
    }

    /// The create responses.
    pub(crate) fn created(&self) -> impl Iterator<Item = &WatchResponse> {
        self.controls.iter().filter(|control| control.created)
    }

    /// etcd starts a watcher before it notes that this wants `prev_kv`, so a replay can lack them all. Where that has
    /// happened to the watcher `id` in this log of etcd's, this removes them from the `other` log's first response too.
    pub(crate) fn excuse_lost_prev_kv(&self, other: &mut Parts, id: i64, compacted: i64) {
        let has_a_readable_predecessor = |event: &Event| {
            event.kv.as_ref().is_some_and(|kv| kv.version != 1 && kv.mod_revision > compacted)
        };
        if self.created().any(|created| created.watch_id == id)
            && let Some(first) = self.watchers.get(&id).and_then(|it| it.first())
            && first.events.iter().all(|event| event.prev_kv.is_none())
            && first.events.iter().any(has_a_readable_predecessor)
            && let Some(other) = other.watchers.get_mut(&id).and_then(|it| it.first_mut())
        {
            other.events.iter_mut().for_each(|event| event.prev_kv = None);
        }
    }

    /// Merges a watcher's consecutive event responses, unless a header covers events that come later: a client that
    /// resumes after that header would lose them.
    pub(crate) fn join_replays(&mut self) {
        for responses in self.watchers.values_mut() {
            join(responses, |last, next| {
                let first = next.events.first().and_then(|event| event.kv.as_ref());
                let revisions = last.header.as_ref().zip(first);
                kind(last) == Kind::Events
                    && revisions.is_some_and(|(header, kv)| header.revision < kv.mod_revision)
            });
        }
    }

    /// Whether the create and cancel responses are equal.
    pub(crate) fn has_same_controls(&self, other: &Parts) -> bool {
        self.controls == other.controls
    }

    /// Returns the first difference. `self` is the reference.
    pub(crate) fn difference(&self, subject: &Parts) -> Option<Difference> {
        let list = |responses: &Vec<WatchResponse>| show(responses);
        let about = "watch: create and cancel responses";
        Difference::of(about, &self.controls, &subject.controls, list)
            .or_else(|| {
                let about = "watch: the responses of a watcher";
                let all = |watchers: &BTreeMap<i64, Vec<WatchResponse>>| {
                    watchers.values().map(list).collect::<String>()
                };
                Difference::of(about, &self.watchers, &subject.watchers, all)
            })
            .or_else(|| {
                let about = "watch: progress responses";
                Difference::of(about, &self.progress, &subject.progress, list)
            })
    }
}

/// Reassembles fragments, since their boundaries depend on the encoded sizes of ids, which differ.
fn join_fragments(responses: &mut Vec<WatchResponse>) {
    join(responses, |last, _| last.fragment);
}

/// Merges each response into the previous one if `belongs` returns true.
fn join(
    responses: &mut Vec<WatchResponse>,
    belongs: impl Fn(&WatchResponse, &WatchResponse) -> bool,
) {
    let mut joined: Vec<WatchResponse> = Vec::new();
    for response in responses.drain(..) {
        match joined.last_mut() {
            Some(last) if belongs(last, &response) => {
                (last.header, last.fragment) = (response.header, response.fragment);
                last.events.extend(response.events);
            }
            _ => joined.push(response),
        }
    }
    *responses = joined;
}

/// Whether this project's server may have split a history replay into several responses. It buffers
/// at most 1 MiB of history per stream, whereas etcd's limit is 1000 revisions.
pub(crate) fn may_split_replay(log: &WatchLog, implementation: Implementation) -> bool {
    let weight = |response: &WatchResponse| {
        // The server counts an overhead per event.
        response.events.iter().map(|event| event.encoded_len() + 512).sum::<usize>()
    };
    implementation == Implementation::Ours
        && log.responses.iter().map(weight).sum::<usize>() >= 1 << 20
}

/// Returns the first violation of etcd's fragmentation rule: a fragment has a single event or fewer
/// than `bound` bytes, and the next event would not fit into it.
pub(crate) fn fragment_violation(
    responses: &[WatchResponse],
    bound: usize,
) -> Option<&'static str> {
    responses.iter().enumerate().find_map(|(at, part)| {
        if !part.fragment {
            return None;
        }
        let rest = responses[at + 1..].iter().find(|later| later.watch_id == part.watch_id);
        let Some(next) = rest.and_then(|rest| rest.events.first()) else {
            return Some("watch: a fragment that is not continued");
        };
        let mut larger = part.clone();
        larger.events.push(next.clone());
        if part.events.len() > 1 && part.encoded_len() >= bound {
            return Some("watch: a fragment that is too large");
        }
        let is_small = larger.encoded_len() + IDENTITY_BYTES < bound;
        is_small.then_some("watch: a fragment that is too small")
    })
}

/// Returns the first violation of the ordering rules in one log. `announced` holds the ids of the
/// stream's watchers at the start of the log, and is updated to those at its end.
pub(crate) fn violation(log: &WatchLog, announced: &mut BTreeSet<i64>) -> Option<&'static str> {
    // A create response may overtake an earlier progress response, which does not cover it.
    let mut before = announced.clone();
    let mut covered = 0;
    for response in &log.responses {
        let id = response.watch_id;
        match kind(response) {
            Kind::Control if !response.created => {
                announced.remove(&id);
            }
            Kind::Control if !response.canceled => {
                announced.insert(id);
                before.remove(&id);
            }
            Kind::Control => {}
            Kind::Progress => covered = response.header.as_ref().map_or(0, |h| h.revision),
            // Progress responses have the id -1, so etcd does not hold back the events of a watcher
            // with that id until its create response.
            _ if id != -1 && !announced.contains(&id) => {
                return Some("watch: a response for a watcher that is not announced");
            }
            _ => {
                let mut revisions = response.events.iter().filter_map(|e| e.kv.as_ref());
                if before.contains(&id) && revisions.any(|kv| kv.mod_revision <= covered) {
                    return Some("watch: an event after a progress response that covers it");
                }
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_proto::etcdserverpb::ResponseHeader;
    use etcd_proto::mvccpb::KeyValue;

    fn with_events(fragment: bool, count: usize) -> WatchResponse {
        let events = vec![Event::default(); count];
        WatchResponse { fragment, events, ..WatchResponse::default() }
    }

    fn split(sizes: &[(bool, &[usize])]) -> Option<&'static str> {
        let response = |&(fragment, sizes): &(bool, &[usize])| {
            let event = |&size: &usize| {
                let kv = KeyValue { value: vec![b'v'; size].into(), ..KeyValue::default() };
                Event { kv: Some(kv), ..Event::default() }
            };
            let events = sizes.iter().map(event).collect();
            WatchResponse { fragment, events, ..WatchResponse::default() }
        };
        let responses: Vec<_> = sizes.iter().map(response).collect();
        fragment_violation(&responses, 1000)
    }

    #[test]
    fn fragments_are_as_large_as_they_may_be() {
        assert_eq!(split(&[(false, &[900, 900])]), None);
        assert_eq!(split(&[(true, &[400, 400]), (true, &[2000]), (false, &[400])]), None);
        let of = |word: &'static str| move |violation: &str| violation.contains(word);
        assert!(split(&[(true, &[600, 600]), (false, &[1])]).is_some_and(of("too large")));
        assert!(split(&[(true, &[400]), (false, &[400])]).is_some_and(of("too small")));
        assert!(split(&[(false, &[400]), (true, &[400])]).is_some_and(of("not continued")));
    }

    #[test]
    fn only_a_new_watcher_of_etcd_may_lack_a_prev_kv_that_is_not_compacted() {
        let parts = |is_new: bool, prev_kv: Option<KeyValue>| {
            let kv = Some(KeyValue { version: 2, mod_revision: 8, ..KeyValue::default() });
            let events = vec![Event { kv, prev_kv, ..Event::default() }];
            let controls = vec![WatchResponse { created: is_new, ..WatchResponse::default() }];
            let responses = vec![WatchResponse { events, ..WatchResponse::default() }];
            Parts { controls, watchers: [(0, responses)].into(), ..Parts::default() }
        };
        let is_excused = |is_new, compacted| {
            let (etcd, mut ours) = (parts(is_new, None), parts(is_new, Some(KeyValue::default())));
            etcd.excuse_lost_prev_kv(&mut ours, 0, compacted);
            etcd == ours
        };
        assert!(is_excused(true, 7));
        assert!(!is_excused(true, 8));
        assert!(!is_excused(false, 7));
    }

    #[test]
    fn a_split_replay_is_joined_only_if_each_header_ends_before_the_next_part() {
        let response = |revision, events: &[i64]| {
            let kv = |&mod_revision: &i64| Some(KeyValue { mod_revision, ..KeyValue::default() });
            let events = events.iter().map(|it| Event { kv: kv(it), ..Event::default() }).collect();
            let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
            WatchResponse { header, events, ..WatchResponse::default() }
        };
        let joined = |responses: Vec<WatchResponse>| {
            let mut parts = Parts { watchers: [(0, responses)].into(), ..Parts::default() };
            parts.join_replays();
            parts.watchers.remove(&0).unwrap()
        };
        assert_eq!(joined(vec![response(2, &[2]), response(9, &[3])]), [response(9, &[2, 3])]);
        assert_eq!(joined(vec![response(9, &[2]), response(9, &[3])]).len(), 2);
    }

    #[test]
    fn fragments_are_joined_up_to_the_last_of_each_response() {
        let mut responses = vec![
            with_events(false, 1),
            with_events(true, 2),
            with_events(true, 3),
            with_events(false, 4),
            with_events(false, 5),
        ];
        join_fragments(&mut responses);
        let counts: Vec<_> = responses.iter().map(|r| (r.fragment, r.events.len())).collect();
        assert_eq!(counts, [(false, 1), (false, 9), (false, 5)]);
    }
}
