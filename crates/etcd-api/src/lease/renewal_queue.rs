//! The renewals of a stream, whose responses are sent in the order of the requests.

use etcd_proto::etcdserverpb::LeaseKeepAliveResponse;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use tonic::Status;

pub(crate) type Renewal = BoxFuture<'static, Result<LeaseKeepAliveResponse, Status>>;

/// Renewals in progress. Most streams have one at a time, which needs none of the bookkeeping of the others.
#[derive(Default)]
pub(crate) struct OrderedRenewals {
    /// The oldest one, unless it was begun while there were others.
    first: Option<Renewal>,
    others: FuturesOrdered<Renewal>,
}

impl OrderedRenewals {
    pub(crate) fn push(&mut self, renewal: Renewal) {
        match self.is_empty() {
            true => self.first = Some(renewal),
            false => self.others.push_back(renewal),
        }
    }

    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none() && self.others.is_empty()
    }

    /// The result of the oldest renewal; `None` if there is none. It may be dropped before it completes.
    pub(crate) async fn next(&mut self) -> Option<Result<LeaseKeepAliveResponse, Status>> {
        match &mut self.first {
            Some(renewal) => {
                let result = renewal.await;
                self.first = None;
                Some(result)
            }
            None => self.others.next().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn results_come_in_order_also_when_the_wait_for_them_is_interrupted() {
        let mut renewals = OrderedRenewals::default();
        let mut push = |id| {
            let (done, completed) = oneshot::channel::<()>();
            let renewal = async move {
                completed.await.expect("the test completes it");
                Ok(LeaseKeepAliveResponse { id, ..LeaseKeepAliveResponse::default() })
            };
            renewals.push(renewal.boxed());
            done
        };
        let [first, second, third] = [1, 2, 3].map(&mut push);
        second.send(()).expect("awaited");
        assert!(renewals.next().now_or_never().is_none(), "the first one comes first");
        first.send(()).expect("awaited");
        third.send(()).expect("awaited");
        for id in 1..=3 {
            assert_eq!(renewals.len(), 4 - id);
            let response = renewals.next().await.expect("a renewal").expect("a response");
            assert_eq!(response.id, id as i64);
        }
        assert!(renewals.is_empty() && renewals.next().await.is_none());
    }
}
