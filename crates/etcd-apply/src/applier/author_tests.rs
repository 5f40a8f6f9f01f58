//! Tests of the times and authors of revisions.

use bytes::Bytes;
use etcd_proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};
use etcd_proto::historypb::Author;
use prost::Message as _;

use crate::harness::{Harness, ProposedBy, put_request};
use crate::{Authors, append_author};

const SECOND: i64 = 1_000_000;

fn author(revision: i64) -> Author {
    Author { user: format!("user-{}", revision % 13), ..Author::default() }
}

fn put_by(author: Option<Author>) -> (Bytes, ProposedBy) {
    let put = Some(put_request("k", "v"));
    let mut command = InternalRaftRequest { put, ..Default::default() }.encode_to_vec();
    author.inspect(|author| append_author(author, &mut command));
    (command.into(), ProposedBy::Here)
}

#[test]
fn time_stands_still_for_skew_and_follows_a_corrected_clock_across_restarts() {
    let mut harness = Harness::new();
    let leaders = [1000, 998, 0, 999, 1001, 99_999_999, 1002, 999];
    let times = leaders.map(|seconds| {
        harness.reopen();
        harness.time_micros = seconds * SECOND;
        let revision = harness.put("k", "v");
        let known = Authors::new(&harness.views.storage).get(revision).unwrap();
        known.map_or(0, |it| it.time_micros / SECOND)
    });
    assert_eq!(times, [1000, 1000, 0, 1000, 1001, 99_999_999, 1002, 999]);
}

#[test]
fn two_empty_entries_record_a_jump_across_restarts() {
    let mut harness = Harness::new();
    // The clock is corrected by an hour after revision 3.
    for (seconds, is_put) in
        [(1000, true), (1010, true), (1020, false), (4620, false), (4630, true)]
    {
        harness.reopen();
        harness.time_micros = seconds * SECOND;
        harness.apply_bytes(&Vec::from_iter(is_put.then(|| put_by(None))));
    }
    let find = |at| Authors::new(&harness.views.storage).revision_at(at * SECOND, 4).unwrap();
    let refusal = find(4605).unwrap_err().to_string();
    assert!(refusal.contains("revision 2 by the latest clock, and revision 4 by"), "{refusal}");
    assert_eq!([4625, 4630].map(find), [Ok(Some(3)), Ok(Some(4))]);
}

#[test]
fn authors_are_compacted_with_their_revisions() {
    let mut harness = Harness::new();
    harness.apply_bytes(&(2..1000).map(|at| put_by(Some(author(at)))).collect::<Vec<_>>());
    for (revision, kept_from) in [(2, 2), (300, 258), (301, 258), (770, 770)] {
        let compaction = Some(CompactionRequest { revision, physical: false });
        harness.apply(InternalRaftRequest { compaction, ..Default::default() }).unwrap();
        let mut authors = Authors::new(&harness.views.storage);
        for at in 1..=1000 {
            let found = authors.get(at).unwrap().map(|it| Author::decode(it.author).unwrap());
            assert_eq!(found, (kept_from..1000).contains(&at).then(|| author(at)), "{at}");
        }
    }
}

#[test]
fn times_and_authors_change_no_reply_hash_or_size() {
    let [plain, attributed] = [(0, None), (SECOND, Some(author(1)))].map(|(time, author)| {
        let mut harness = Harness::new();
        harness.time_micros = time;
        let replies = harness.apply_bytes(&[put_by(author)]);
        let hash = harness.views.buckets(|buckets| buckets.hash()).unwrap();
        (replies, hash, harness.views.storage.internals().database_sizes())
    });
    assert_eq!(plain, attributed);
}
