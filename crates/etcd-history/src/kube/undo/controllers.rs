//! Makes sure that kube-controller-manager is stopped.

use std::time::Duration;

use etcd_cli::{Failure, ParsedArgs, print_error};
use etcd_console::Result;
use etcd_console::confirmation::ask;
use etcd_kube::controller_lease;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::historypb::RevisionAtRequest;
use tokio::time::{Instant, sleep};

use crate::past::reader::PastReader;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A Lease that claims to last longer counts as expired after this time.
const MAX_DURATION: Duration = Duration::from_secs(300);
const RUNNING: &str = "kube-controller-manager is renewing its Lease, and could delete the objects again. Stop it on \
                       every control plane node, and stop provisioners and operators too";

/// Watches its Lease for as long as a running one could leave that unwritten, and returns a doubt if it runs.
/// Without a Lease, asks the user.
pub(super) async fn doubt(
    args: &ParsedArgs,
    reader: &PastReader,
    prefix: &str,
) -> Result<Option<String>> {
    let request =
        RangeRequest { key: controller_lease::key(prefix).into(), ..RangeRequest::default() };
    let read =
        async || Ok::<_, Failure>(reader.client.timed().call(request.clone()).await?.kvs.pop());
    let Some(lease) = read().await? else {
        print_error(
            "Running controllers could delete the objects again, and no Lease shows whether they run.\n",
        );
        let question = "Are kube-controller-manager, provisioners and operators stopped?";
        return if args.is_true("yes") { Ok(None) } else { ask(question).map(|()| None) };
    };
    let duration = controller_lease::duration(&lease.value).min(MAX_DURATION);
    let deadline = Instant::now() + duration;
    let age = RevisionAtRequest {
        time_micros: 0,
        age_micros: i64::try_from(duration.as_micros())?.max(1),
    };
    // The history tells how long ago it was written. If that has no answer, the deadline ends the wait.
    let is_old =
        async || reader.call(age).await.is_ok_and(|then| then.revision >= lease.mod_revision);
    if !is_old().await {
        print_error(&format!(
            "Waiting up to {}s for the Lease of kube-controller-manager to expire.\n",
            duration.as_secs()
        ));
    }
    loop {
        let is_over = Instant::now() >= deadline || is_old().await;
        if read().await?.is_some_and(|now| now.mod_revision != lease.mod_revision) {
            return Ok(Some(RUNNING.to_owned()));
        }
        if is_over {
            return Ok(None);
        }
        sleep(POLL_INTERVAL).await;
    }
}
