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
    let leaders = [1000, 990, 0, 995, 1001, 99_999_999, 1002];
    let times = leaders.map(|seconds| {
        harness.reopen();
        harness.time_micros = seconds * SECOND;
        let revision = harness.put("k", "v");
        let known = Authors::new(&harness.views.storage).get(revision).unwrap();
        known.map_or(0, |it| it.time_micros / SECOND)
    });
    assert_eq!(times, [1000, 1000, 0, 1000, 1001, 99_999_999, 1002]);
    let authors = Authors::new(&harness.views.storage);
    let found = [999, 1000, 1001, 1002].map(|at| authors.newest_until(at * SECOND, 8).unwrap());
    assert_eq!(found, [None, Some(5), Some(6), Some(8)]);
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
        (replies, hash, harness.views.storage.database_sizes())
    });
    assert_eq!(plain, attributed);
}
