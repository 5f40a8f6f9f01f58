//! Reads the current objects of a resource, which the command line need not name.

use std::ops::ControlFlow;

use etcd_client_core::error::Error;
use etcd_client_core::key_range::{prefix_request, successor};
use etcd_proto::mvccpb::KeyValue;

use crate::past::reader::{PastReader, is_lost};

/// An object may have over a megabyte, and the first one is often enough.
const PAGE_OBJECTS: i64 = 50;

/// Passes the keys with a prefix to `visit`, until that breaks off. It skips damaged values, which the plan may
/// be about to replace.
pub(super) async fn scan(
    reader: &PastReader,
    prefix: &[u8],
    mut visit: impl FnMut(&KeyValue) -> ControlFlow<()>,
) -> Result<(), Error> {
    let mut request = prefix_request(prefix, PAGE_OBJECTS);
    loop {
        let page = reader.range(request.clone()).await?;
        let mut intact = page.kvs.iter().filter(|kv| !is_lost(kv));
        let is_done = intact.try_for_each(&mut visit).is_break() || !page.more;
        let Some(last) = page.kvs.last().filter(|_| !is_done) else { return Ok(()) };
        request.key = successor(&last.key);
    }
}
