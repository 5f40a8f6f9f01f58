//! Reads small archives by key.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcd_proto::backuppb::{ChainEnd, Header, Point, Record};
use etcd_proto::historypb::{ArchivedRangeRequest, ArchivedRangeResponse, ChangesRequest};
use etcd_proto::mvccpb::KeyValue;
use etcd_storage::Table;
use prost::Message as _;

use crate::format::builder::ObjectBuilder;
use crate::format::name::Name;
use crate::read::damage::Damage;
use crate::read::{history, range};
use crate::{Archive, Error, Timeline};

const TIMELINE: &str = "00000000000000ab-1";

/// A base at revision 3, and an upload for each of the revisions 4 to 6.
struct Sample {
    directory: tempfile::TempDir,
    archive: Archive,
}

fn name(upload: i64, kind: &str) -> Name {
    Name::parse(&format!("{TIMELINE}/000001-{upload:012}-{kind}")).unwrap()
}

fn part(number: u32) -> Name {
    name(0, &format!("base-00000001-part-{number:06}"))
}

fn upload(revision: i64) -> Name {
    name(revision - 3, "changes-000001")
}

impl Sample {
    async fn new() -> Sample {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("file://{}", directory.path().display());
        let sample = Sample { directory, archive: Archive::open(&url, None).unwrap() };
        sample.write(part(0), 2, "ca").await;
        sample.write(part(1), 3, "b").await;
        sample.write(name(0, "base-00000001-total-000002"), 3, "").await;
        for (revision, keys) in [(3, ""), (4, "Abdefg"), (5, "DE"), (6, "d")] {
            sample.write(upload(revision), revision, keys).await;
        }
        sample
    }

    /// A capital letter deletes its key. Two puts fill a block.
    async fn write(&self, name: Name, revision: i64, keys: &str) {
        let mut builder = ObjectBuilder::default();
        for (sub_revision, letter) in (0..).zip(keys.chars()) {
            let (key, is_delete) =
                (letter.to_lowercase().to_string().into(), letter.is_uppercase());
            let value = vec![0; if is_delete { 0 } else { 600_000 }].into();
            let kv = KeyValue { key, value, ..KeyValue::default() };
            let (table, key) = (Table::Key as u32, kv.key.clone());
            let ends_command = revision > 3 && keys.ends_with(letter);
            let record = Record { table, key, is_delete, ends_command, ..Record::default() };
            builder.push(Record { revision, sub_revision, ..record }, &kv.encode_to_vec());
        }
        let [start, end] = [(revision - 1).max(3), revision].map(|revision| {
            let point = Point { index: revision.unsigned_abs(), revision, ..Point::default() };
            Some(ChainEnd { point: Some(point), ..ChainEnd::default() })
        });
        let header = Header { start, end, ..Header::default() };
        self.archive.create(&builder.seal(name, header, &self.archive.keys)).await.unwrap();
    }

    fn path(&self, name: Name) -> PathBuf {
        self.directory.path().join(name.to_string())
    }

    fn damage_last_values(&self, name: Name) {
        let mut bytes = std::fs::read(self.path(name)).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(self.path(name), bytes).unwrap();
    }

    /// The keys of each page up to revision 7, with `?` for a gap and `!` for damage.
    async fn history(&self, keys_only: bool, max_bytes: usize) -> String {
        let catalog = self.archive.bucket.list(TIMELINE.parse().unwrap()).await.unwrap();
        let (key, range_end, mut text) = ("a".into(), "z".into(), String::new());
        let mut request = ChangesRequest { key, range_end, keys_only, ..Default::default() };
        (request.first_revision, request.last_revision) = (1, 7);
        while request.first_revision != 0 {
            let page = match history::page(&self.archive, &catalog, &request, max_bytes).await {
                Err(Error::Damaged { .. }) => return text + "!",
                page => page.unwrap(),
            };
            let kvs = page.changes.iter().flat_map(|it| &it.events).flat_map(|it| &it.kv);
            text.extend(kvs.map(|kv| char::from(kv.key[0])));
            text.extend(page.gap.map(|it| format!("{}?{}", it.first_revision, it.last_revision)));
            text.push('|');
            request.first_revision = page.next_revision;
            request.first_sub_revision = page.next_sub_revision;
        }
        text
    }

    async fn range(
        &self,
        request: &ArchivedRangeRequest,
        max_bytes: usize,
    ) -> Result<Option<ArchivedRangeResponse>, Error> {
        let timeline = Timeline::load(&self.archive, TIMELINE.parse()?, &Damage::new()).await?;
        range::page(&self.archive, &timeline, request, max_bytes).await
    }
}

fn all_at(revision: i64) -> ArchivedRangeRequest {
    ArchivedRangeRequest { key: "a".into(), range_end: "z".into(), revision, cursor: None }
}

#[tokio::test]
async fn pages_of_history_end_within_revisions_and_before_gaps() {
    let sample = Sample::new().await;
    assert_eq!(sample.history(false, 1).await, "2?3|a|b|d|e|f|g|d|e|d|7?7|");
    std::fs::remove_file(sample.path(upload(5))).unwrap();
    assert_eq!(sample.history(false, usize::MAX).await, "2?3|abdefg|5?5|d|7?7|");
}

#[tokio::test]
async fn history_goes_up_to_damage_and_reads_values_only_on_demand() {
    let sample = Sample::new().await;
    sample.damage_last_values(upload(4));
    assert_eq!(sample.history(false, usize::MAX).await, "2?3|abdef|!");
    assert_eq!(sample.history(true, usize::MAX).await, "2?3|abdefgded|7?7|");
}

#[tokio::test]
async fn pages_of_any_size_add_up_to_the_range() {
    let sample = Sample::new().await;
    for (revision, expected) in [(3, "a2b3c2"), (5, "b4c2f4g4"), (6, "b4c2d6f4g4")] {
        for max_bytes in [1, 1 << 20, usize::MAX] {
            let (mut request, mut keys) = (all_at(revision), BTreeMap::new());
            loop {
                let page = sample.range(&request, max_bytes).await.unwrap().unwrap();
                keys.retain(|key, _| !page.deleted_keys.contains(key));
                keys.extend(page.kvs.into_iter().map(|kv| (kv.key, kv.mod_revision)));
                let Some(next) = page.next else { break };
                request.cursor = Some(next);
            }
            let keys = keys.iter().map(|(key, at)| format!("{}{at}", key.escape_ascii()));
            assert_eq!(String::from_iter(keys), expected);
        }
    }
}

#[tokio::test]
async fn a_page_of_a_range_does_not_read_the_parts_before_it() {
    let sample = Sample::new().await;
    let cursor = sample.range(&all_at(3), 1 << 20).await.unwrap().unwrap().next;
    std::fs::write(sample.path(part(0)), "").unwrap();
    let page = sample.range(&ArchivedRangeRequest { cursor, ..all_at(3) }, 1 << 20).await;
    assert_eq!(page.unwrap().unwrap().kvs[0].key, "b");
}

#[tokio::test]
async fn a_range_is_not_continued_in_another_base_of_the_same_point() {
    let sample = Sample::new().await;
    let cursor = sample.range(&all_at(3), 1 << 20).await.unwrap().unwrap().next;
    sample.write(name(0, "base-00000002-part-000000"), 3, "cab").await;
    sample.write(name(0, "base-00000002-total-000001"), 3, "").await;
    std::fs::remove_file(sample.path(name(0, "base-00000001-total-000002"))).unwrap();
    let page = sample.range(&ArchivedRangeRequest { cursor, ..all_at(3) }, 1 << 20).await;
    assert!(matches!(page, Err(Error::Unavailable(_))), "{page:?}");
}

#[tokio::test]
async fn damage_is_not_taken_for_a_revision_that_the_archive_lacks() {
    let sample = Sample::new().await;
    let has = async |at| sample.range(&all_at(at), usize::MAX).await.map(|page| page.is_some());
    assert!(!has(2).await.unwrap());
    sample.damage_last_values(upload(6));
    assert!(has(5).await.unwrap());
    assert!(has(6).await.unwrap_err().to_string().starts_with(&upload(6).to_string()));
    std::fs::remove_file(sample.path(upload(5))).unwrap();
    assert_eq!(has(5).await.unwrap_err().to_string(), format!("{} is missing", upload(5)));
}
