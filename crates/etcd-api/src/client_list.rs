//! The service `clientspb.Clients`: who is connected, and what each client does.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use etcd_proto::clientspb::{Certificate, Client, ClientListRequest, ClientListResponse};
use etcd_transport::{ClientCheck, ClientRow, Counts, Ledger, ServerTls, Source};
use futures_util::future::OptionFuture;
use prost::Message as _;
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};

use crate::Error;
use crate::admission::accounting::holding;
use crate::call::caller::Caller;
use crate::components::Components;

/// The most bytes of the clients in a response. gRPC's libraries take 4 MiB by default.
const MAX_LIST_BYTES: usize = 3 << 20;

/// What the listeners of a member know of its clients.
#[derive(Clone, Default)]
pub struct Ports {
    /// Counts what clients do.
    pub ledger: Ledger,
    /// `None` if no client URL uses TLS.
    pub client_tls: Option<ServerTls>,
    /// `None` if no peer URL uses TLS.
    pub peer_tls: Option<ServerTls>,
}

/// Serves `clientspb.Clients`.
pub(crate) struct ClientsService {
    member: Arc<Components>,
    ports: Ports,
    /// One list is made at a time, since it copies all rows.
    listing: Arc<Mutex<()>>,
}

impl ClientsService {
    pub(crate) fn new(member: Arc<Components>, ports: Ports) -> ClientsService {
        ClientsService { member, ports, listing: Arc::default() }
    }

    pub(crate) async fn client_list(
        &self,
        request: Request<ClientListRequest>,
    ) -> Result<Response<ClientListResponse>, Status> {
        let Components { authorizer, admission, headers, limits, views, .. } = &*self.member;
        let (caller, ClientListRequest { by_user }) = Caller::split(request);
        let identity = authorizer.permit_any_user(&caller, caller.deadline(limits)).await?;
        if !authorizer.may_see_names(&caller, &identity) {
            return Err(Error::PermissionDenied.into());
        }
        let turn = self.listing.clone().lock_owned().await;
        let Ports { ledger, client_tls, peer_tls } = self.ports.clone();
        let check = OptionFuture::from(client_tls.as_ref().map(ServerTls::client_check)).await;
        let peer_tls = peer_tls.as_ref().filter(|_| views.auth.is_enabled() && !by_user);
        let peer_check = OptionFuture::from(peer_tls.map(ServerTls::client_check)).await;
        let list = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let (rows, check) = (ledger.rows(), check.as_ref());
            ClientListResponse {
                peer_port_trusts_clients: peer_check
                    .zip(check)
                    .is_some_and(|(it, of)| it.covers(of)),
                ..bounded(if by_user { users(rows) } else { clients(rows, check) })
            }
        });
        let mut list = list.await.map_err(|_| Error::Stopped)?;
        list.header = Some(headers.header(views.mvcc.revision()));
        let memory = admission.reserve_whole(&caller, list.encoded_len()).await?;
        Ok(holding(list, memory))
    }
}

fn users(rows: Vec<ClientRow>) -> Vec<Client> {
    let mut sums = BTreeMap::<String, Counts>::new();
    for row in rows {
        *sums.entry(row.user).or_default() += row.counts;
    }
    sums.into_iter().map(|(user, counts)| client(user, counts)).collect()
}

fn clients(rows: Vec<ClientRow>, check: Option<&ClientCheck>) -> Vec<Client> {
    // Thousands of connections may have one certificate.
    let mut refusals = HashMap::new();
    let convert = |row: ClientRow| {
        let refusal = row.chain.zip(check).and_then(|(chain, check)| {
            refusals.entry(chain).or_insert_with_key(|chain| check.refusal(chain)).clone()
        });
        let address = match row.source {
            Source::Open(remote) => remote.socket_address().map(|it| it.to_string()),
            Source::Closed(host) => host.map(|it| it.to_string()),
            Source::Earlier => Some("*".to_owned()),
        };
        Client {
            address: address.unwrap_or_default(),
            closed: !matches!(row.source, Source::Open(_)),
            certificate: row.certificate.map(|it| Certificate {
                common_name: it.common_name.clone(),
                issuer: it.issuer.clone(),
                start_seconds: it.start,
                expiry_seconds: it.expiry,
                refusal: refusal.unwrap_or_default(),
            }),
            ..client(row.user, row.counts)
        }
    };
    rows.into_iter().map(convert).collect()
}

fn client(user: String, counts: Counts) -> Client {
    let Counts {
        connections, requests, received_bytes, sent_bytes, watchers, granted_leases, ..
    } = counts;
    Client {
        user,
        connections,
        requests,
        received_bytes,
        sent_bytes,
        watchers,
        granted_leases,
        ..Client::default()
    }
}

/// Keeps the clients that matter most, as far as they fit.
fn bounded(mut clients: Vec<Client>) -> ClientListResponse {
    let is_accepted = |it: &Client| it.certificate.as_ref().is_none_or(|it| it.refusal.is_empty());
    clients.sort_by_key(|it| (is_accepted(it), Reverse(it.requests)));
    let (all, mut bytes) = (clients.len(), 0);
    clients.retain(|client| {
        bytes += client.encoded_len();
        bytes <= MAX_LIST_BYTES
    });
    ClientListResponse { omitted: (all - clients.len()) as u64, clients, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_keeps_the_refused_and_the_busiest_clients() {
        let busy = |requests| Client { user: "u".repeat(256), requests, ..Client::default() };
        let certificate = Certificate { refusal: "expired".into(), ..Certificate::default() };
        let refused = Client { certificate: Some(certificate), ..Client::default() };
        let list = bounded((1..=20_000).map(busy).chain([refused.clone()]).collect());
        assert_eq!(list.clients[..2], [refused, busy(20_000)]);
        assert_eq!(list.clients.len() as u64 + list.omitted, 20_001);
        assert!(list.encoded_len() < 4 << 20);
    }
}
