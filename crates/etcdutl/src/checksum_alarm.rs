//! The advice for data that go back to etcd with the alarm of this server's checksums. etcd never disarms it.

use etcd_migration::{DataPaths, Inspection};

const ADVICE: &str = "\
The members had different data, so these have the alarm CORRUPT, and etcd will refuse requests for keys.
Once etcd runs, compare the members' keys:
  etcdctl endpoint hashkv --cluster
Choose the member that you trust, and replace each one whose hash differs from its hash. If all hashes are equal,
their leases or users may differ: replace all others, one at a time. Then run:
  etcdctl alarm disarm
";

/// Returns the lines to print for a directory of etcd; none if it lacks the alarm.
pub(crate) fn advice(paths: &DataPaths) -> &'static str {
    match Inspection::of(paths, usize::MAX) {
        Ok(found) if found.has_checksum_alarm => ADVICE,
        _ => "",
    }
}
