//! Clients that keep leases alive over one stream each, and fail over to another member.

use super::history::{History, Lease};
use etcd_proto::etcdserverpb as pb;
use futures_util::{TryFutureExt as _, TryStreamExt as _};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use std::collections::{BTreeSet, VecDeque};
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::{sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};

/// A client fails over after this long without a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The pause before a client tries the next member.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The same as in etcd's client.
const RENEWALS_PER_TTL: u32 = 3;

/// A lease that a client will grant.
pub(crate) struct LeaseSpec {
    pub(crate) ttl_seconds: i64,
    /// The id of the lease is appended to each.
    pub(crate) keys: Vec<String>,
    /// See [`Lease::abandon_after`].
    pub(crate) abandon_after: Option<Duration>,
}

pub(crate) struct KeepAliveClient {
    history: History,
    urls: Vec<String>,
    /// The index in `urls` of the current member.
    member: usize,
    /// When each lease is next renewed.
    schedule: BTreeSet<(Instant, i64)>,
    /// The renewals that await a response, oldest first.
    in_flight: VecDeque<(i64, Instant)>,
}

/// The stream broke or timed out.
struct StreamLost;

impl KeepAliveClient {
    pub(crate) fn new(history: &History, urls: &[String], member: usize) -> KeepAliveClient {
        KeepAliveClient {
            history: history.clone(),
            urls: urls.to_vec(),
            member,
            schedule: BTreeSet::new(),
            in_flight: VecDeque::new(),
        }
    }

    /// Grants the leases and puts their keys, and keeps each alive
    /// from its grant on. Signals `all_granted` after the last grant. Runs until the runtime stops.
    pub(crate) async fn run(mut self, specs: Vec<LeaseSpec>, all_granted: mpsc::Sender<()>) {
        let (granted_sender, mut granted) = mpsc::channel(specs.len().max(1));
        let capacity = specs.len().max(1);
        let (history, url) = (self.history.clone(), self.urls[self.member].clone());
        tokio::spawn(async move {
            let channel = Endpoint::from_shared(url).expect("a URL").connect().await;
            let channel = channel.expect("a healthy member");
            for spec in specs {
                let id = loop {
                    match grant(&history, &channel, &spec).await {
                        Some(id) => break id,
                        None => tokio::time::sleep(RETRY_DELAY).await,
                    }
                };
                granted_sender.send(id).await.expect("the receiver outlives this task");
            }
            all_granted.send(()).await.expect("the test waits for the grants");
        });
        loop {
            // Open the stream only once a renewal is due: the server may delay its headers until
            // the first response.
            while self.schedule.is_empty() {
                let Some(id) = granted.recv().await else { return };
                self.schedule.insert((Instant::now(), id));
            }
            let (at, _) = self.schedule.first().expect("the schedule is not empty");
            sleep_until((*at).into()).await;
            let Err(StreamLost) = self.renew_at_one_member(capacity, &mut granted).await;
            for (id, _) in std::mem::take(&mut self.in_flight) {
                self.history.gave_up(id);
                self.schedule.insert((Instant::now(), id));
            }
            self.member = (self.member + 1) % self.urls.len();
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Renews until the stream breaks or a response times out.
    async fn renew_at_one_member(
        &mut self,
        capacity: usize,
        granted: &mut mpsc::Receiver<i64>,
    ) -> Result<std::convert::Infallible, StreamLost> {
        let endpoint = Endpoint::from_shared(self.urls[self.member].clone()).expect("a URL");
        let channel = with_timeout(endpoint.connect()).await?;
        let (requests, stream) = mpsc::channel(capacity);
        self.send_due_renewals(&requests);
        let mut client = LeaseClient::new(channel);
        // The headers come with the first response.
        let call = client.lease_keep_alive(ReceiverStream::new(stream));
        let mut responses = pin!(call.map_ok(tonic::Response::into_inner).try_flatten_stream());
        let mut last_response = Instant::now();
        loop {
            let next_renewal = self.schedule.first().map(|(at, _)| *at);
            let deadline =
                self.in_flight.front().map(|(_, sent)| last_response.max(*sent) + RESPONSE_TIMEOUT);
            tokio::select! {
                response = responses.try_next() => match response {
                    Ok(Some(response)) => {
                        last_response = Instant::now();
                        self.handle_response(&response);
                    }
                    Ok(None) | Err(_) => return Err(StreamLost),
                },
                Some(id) = granted.recv() => {
                    self.schedule.insert((Instant::now(), id));
                }
                () = until(next_renewal) => self.send_due_renewals(&requests),
                () = until(deadline) => return Err(StreamLost),
            }
        }
    }

    fn send_due_renewals(&mut self, requests: &mpsc::Sender<pb::LeaseKeepAliveRequest>) {
        let now = Instant::now();
        while let Some(&(at, id)) = self.schedule.first().filter(|(at, _)| *at <= now) {
            self.schedule.remove(&(at, id));
            if !self.history.is_abandoned(id) {
                let sent = requests.try_send(pb::LeaseKeepAliveRequest { id });
                // The channel has capacity for all leases, so this only fails if the stream has
                // ended, which the caller detects.
                if sent.is_ok() {
                    self.in_flight.push_back((id, Instant::now()));
                } else {
                    self.schedule.insert((now + RESPONSE_TIMEOUT, id));
                }
            }
        }
    }

    fn handle_response(&mut self, response: &pb::LeaseKeepAliveResponse) {
        let Some((id, sent)) = self.in_flight.pop_front() else {
            return self.history.report_violation(format!("unsolicited {response:?}"));
        };
        if response.id != id {
            return self.history.report_violation(format!("{response:?} is not for lease {id}"));
        }
        if response.ttl == 0 {
            return self.history.lost(id);
        }
        let ttl = self.history.renewed(id, sent);
        if u64::try_from(response.ttl) != Ok(ttl.as_secs()) {
            return self.history.report_violation(format!("a lease of {ttl:?} got {response:?}"));
        }
        self.schedule.insert((Instant::now() + ttl / RENEWALS_PER_TTL, id));
    }
}

/// Grants a lease and puts its keys. What a failed attempt leaves behind expires.
async fn grant(history: &History, channel: &Channel, spec: &LeaseSpec) -> Option<i64> {
    let sent = Instant::now();
    let request = pb::LeaseGrantRequest { id: 0, ttl: spec.ttl_seconds };
    let granted = LeaseClient::new(channel.clone()).lease_grant(request).await;
    let granted = granted.ok()?.into_inner();
    assert_eq!(granted.ttl, spec.ttl_seconds);
    let keys: Vec<_> = spec.keys.iter().map(|key| format!("{key}/{}", granted.id)).collect();
    for key in &keys {
        let put = pb::PutRequest {
            key: key.clone().into(),
            lease: granted.id,
            ..pb::PutRequest::default()
        };
        KvClient::new(channel.clone()).put(put).await.ok()?;
    }
    let ttl_seconds = u64::try_from(granted.ttl).expect("the requested TTL is positive");
    let lease = Lease {
        ttl: Duration::from_secs(ttl_seconds),
        keys,
        abandon_after: spec.abandon_after,
        renewed: sent,
        last_possible_renewal: Instant::now(),
        renewals: 0,
        starved: false,
        longest_gap: Duration::ZERO,
    };
    history.add(granted.id, lease);
    Some(granted.id)
}

/// Awaits `call`, and maps an error or a timeout to [`StreamLost`].
async fn with_timeout<T, E>(call: impl Future<Output = Result<T, E>>) -> Result<T, StreamLost> {
    timeout(RESPONSE_TIMEOUT, call).await.map_err(|_| StreamLost)?.map_err(|_| StreamLost)
}

/// Completes at `moment`, or never if it is `None`.
async fn until(moment: Option<Instant>) {
    match moment {
        Some(moment) => sleep_until(moment.into()).await,
        None => std::future::pending().await,
    }
}
