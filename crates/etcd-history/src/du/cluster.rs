//! Gets the sums of a cluster: from a member's store, and from its archive what the store has compacted.

use etcd_cli::{Failure, ParsedArgs, print_error, printable};
use etcd_console::Result;
use etcd_console::output::Printer;
use etcd_proto::historypb::{ChangesRequest, Sum, UsageRequest};
use prost::Message as _;

use crate::past::keys::Keys;
use crate::past::memory::Memory;
use crate::past::reader::{PastReader, is_lost};
use crate::past::time::GivenTime;
use crate::usage::{AskError, Usage};

const UNSUPPORTED: &str = "this server cannot sum its keys, since it runs etcd or an earlier release. Run \
                           `etcdctl snapshot save FILE`, and then `etcdctl du --from-snapshot FILE`";

pub(super) struct Source {
    reader: PastReader,
    since: Option<GivenTime>,
    until: Option<GivenTime>,
}

impl Source {
    pub(super) async fn connect(args: &ParsedArgs, root: &[u8]) -> Result<(Source, Printer)> {
        let time = |name| args.is_set(name).then(|| GivenTime::of_flag(args, name)).transpose();
        let since = time("since")?;
        let until = time("until")?;
        let (mut reader, printer) = PastReader::connect(args, Keys::with_prefix(root)).await?;
        reader.memory = Memory::BOUNDED;
        Ok((Source { reader, since, until }, printer))
    }

    pub(super) async fn sum(&self, root: &[u8], depth: usize) -> Result<Usage> {
        let has_times = self.since.is_some() || self.until.is_some();
        if has_times && !self.reader.has_history().await {
            // The plain request fails with the cause.
            self.stored(&Usage::request(root, 0)).await?;
        }
        let mut request = Usage::request(root, depth);
        if let Some(until) = self.until {
            request.revision =
                until.exactly(&self.reader, "`etcdctl export --rev`").await?.revision;
            self.reader.check_revision(request.revision)?;
        }
        let mut is_since_known = false;
        if let Some(since) = self.since {
            let (found, _) = since.just_before().find(&self.reader).await?;
            request.since_revision = found.revision;
            is_since_known = found.is_exact;
            if request.revision != 0 && found.revision > request.revision {
                return Err(Failure::bad_arguments("--since is later than --until"));
            }
        }
        request.since_revision = request.since_revision.max(self.reader.first_revision);
        let mut usage = match self.stored(&request).await? {
            Some(usage) => usage,
            None => self.archived(root, depth, request.revision).await?,
        };
        if is_since_known {
            self.add_compacted_writes(&mut usage, request.since_revision).await?;
        } else if self.since.is_some() {
            print_error(&format!(
                "The revision at --since is unknown, since it is compacted or has no time. The writes count from revision {}.\n",
                usage.since_revision + 1
            ));
        }
        Ok(usage)
    }

    /// `None` if the revision is compacted.
    async fn stored(&self, request: &UsageRequest) -> Result<Option<Usage>> {
        match Usage::ask(&self.reader.client, request).await {
            Ok(usage) => Ok(Some(usage)),
            Err(AskError::Compacted) => Ok(None),
            Err(AskError::Unsupported) => Err(Failure::error(UNSUPPORTED)),
            Err(AskError::Failed(failure)) => Err(failure),
        }
    }

    /// The keys at a compacted revision. The store has none of their history.
    async fn archived(&self, root: &[u8], depth: usize, revision: i64) -> Result<Usage> {
        let mut usage = Usage::new(root, depth);
        usage.revision = revision;
        usage.since_revision = revision;
        let mut unreadable = 0;
        let scan = self.reader.scan(revision, |kv| {
            unreadable += u64::from(is_lost(&kv));
            let live_bytes = if is_lost(&kv) { 0 } else { kv.encoded_len() as u64 };
            usage.add_key(&Sum { name: kv.key, keys: 1, live_bytes, ..Sum::default() })
        });
        if !scan.await? {
            return Err(Failure::error(format!(
                "--until means revision {revision}, which is compacted, and in no archive of the member"
            )));
        }
        if unreadable > 0 {
            print_error(&format!(
                "The bytes of {unreadable} keys are not counted, since their values are unreadable.\n"
            ));
        }
        Ok(usage)
    }

    /// Counts the writes between `since_revision` and those that `usage` has, as far as the archive knows them.
    async fn add_compacted_writes(&self, usage: &mut Usage, since_revision: i64) -> Result {
        let Keys { key, range_end, .. } = self.reader.keys.clone();
        let mut request = ChangesRequest {
            key,
            range_end,
            first_revision: since_revision + 1,
            first_sub_revision: 0,
            last_revision: usage.since_revision,
            keys_only: true,
        };
        while (1..=request.last_revision).contains(&request.first_revision) {
            let page = self.reader.changes(&request).await?;
            if let Some(gap) = page.gap {
                print_error(&format!(
                    "The writes of revisions {} to {} are not counted: {}.\n",
                    gap.first_revision,
                    gap.last_revision,
                    printable(&gap.reason)
                ));
            }
            let events = page.changes.into_iter().flat_map(|change| change.events);
            events.filter_map(|event| event.kv).try_for_each(|kv| usage.add_write(kv.key))?;
            request.first_revision = page.next_revision;
            request.first_sub_revision = page.next_sub_revision;
        }
        usage.since_revision = usage.since_revision.min(since_revision);
        Ok(())
    }
}
