//! Helpers that change and inspect the membership of a running cluster on loopback.

use etcd_proto::etcdserverpb::MemberAddResponse;
use etcd_tests::cluster::{client_tls_flags, peer_tls_flags};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, Failure, Member, NetworkNamespace, ports};
use tonic::Code;

/// Prepares a member without adding it, and returns its index in `members`. It uses TLS if the
/// cluster does.
pub(crate) fn prepare(cluster: &mut Cluster, name: &str) -> usize {
    let url = |scheme: &str| format!("{scheme}://127.0.0.1:{}", ports::free());
    let mut member = Member::new(name, cluster.home.path(), NetworkNamespace::Current);
    let scheme = if cluster.certificates.is_some() { "https" } else { "http" };
    (member.peer_url, member.client_url) = (url(scheme), url("http"));
    member.advertised_url = match &cluster.certificates {
        None => member.client_url.clone(),
        Some(_) => url(scheme),
    };
    cluster.members.push(member);
    cluster.members.len() - 1
}

/// Adds the prepared member `index` as a voter through member `via`, and returns its id.
pub(crate) fn add(cluster: &mut Cluster, via: usize, index: usize) -> u64 {
    add_with(cluster, via, index, Client::add_member)
}

/// Like [`add`], for a learner.
pub(crate) fn add_learner(cluster: &mut Cluster, via: usize, index: usize) -> u64 {
    add_with(cluster, via, index, Client::add_learner)
}

fn add_with(
    cluster: &mut Cluster,
    via: usize,
    index: usize,
    add: fn(&Client, &str) -> Result<MemberAddResponse, Failure>,
) -> u64 {
    let client = cluster.members[via].client();
    let peer_url = cluster.members[index].peer_url.clone();
    let response = retry_until_healthy(|| add(&client, &peer_url));
    let id = response.member.expect("the new member").id;
    // Build `--initial-cluster` as `etcdctl member add` prints it: all members with their names.
    let entries = response.members.iter().flat_map(|member| &member.peer_urls).map(|url| {
        let named = cluster.members.iter().find(|member| member.peer_url == *url);
        format!("{}={url}", named.expect("the test knows every member").name)
    });
    let initial_cluster = entries.collect::<Vec<_>>().join(",");
    configure(cluster, index, &initial_cluster);
    id
}

/// Sets the flags with which a prepared member joins `initial_cluster`.
pub(crate) fn configure(cluster: &mut Cluster, index: usize, initial_cluster: &str) {
    let member = &mut cluster.members[index];
    let mut listen = vec![member.client_url.as_str()];
    if member.advertised_url != member.client_url {
        listen.push(&member.advertised_url);
    }
    member.arguments = vec![
        format!("--name={}", member.name),
        format!("--data-dir={}", member.data_dir.display()),
        format!("--listen-client-urls={}", listen.join(",")),
        format!("--advertise-client-urls={}", member.advertised_url),
        format!("--listen-peer-urls={}", member.peer_url),
        format!("--initial-advertise-peer-urls={}", member.peer_url),
        format!("--initial-cluster={initial_cluster}"),
        "--initial-cluster-state=existing".to_owned(),
    ];
    if let Some(certificates) = &cluster.certificates {
        member.arguments.extend(client_tls_flags(certificates));
        member.arguments.extend(peer_tls_flags(certificates));
    }
}

/// Starts a member and waits until it serves.
pub(crate) fn start(cluster: &mut Cluster, index: usize) {
    cluster.members[index].start();
    cluster.members[index].wait_until_ready();
}

/// Retries a membership change until the cluster has been healthy for long enough.
pub(crate) fn retry_until_healthy<T>(mut request: impl FnMut() -> Result<T, Failure>) -> T {
    eventually("a healthy cluster", || match request() {
        Ok(response) => Some(response),
        Err(failure) => {
            let error = (failure.code, &*failure.message);
            assert_eq!(error, (Code::Unavailable, "etcdserver: unhealthy cluster"));
            None
        }
    })
}

/// Returns the members that `via` lists as `(name, is_learner)`, sorted by name.
pub(crate) fn member_list(cluster: &Cluster, via: usize) -> Vec<(String, bool)> {
    let members = cluster.members[via].client().members().expect("a list").members;
    let mut member_list: Vec<_> =
        members.into_iter().map(|member| (member.name, member.is_learner)).collect();
    member_list.sort();
    member_list
}

/// Starts a prepared member with the `ETCD_INITIAL_CLUSTER` that etcdctl has printed.
pub(crate) fn start_as_printed(cluster: &mut Cluster, index: usize, printed: &str) {
    let (_, rest) = printed.split_once("ETCD_INITIAL_CLUSTER=\"").expect("the settings");
    configure(cluster, index, rest.split_once('"').expect("a quoted value").0);
    // It exits if it asks a member that has not applied the addition yet.
    let member = &mut cluster.members[index];
    eventually("the new member", || {
        member.keep_running();
        member.is_ready().then_some(())
    });
}
