//! A program can run members on free ports.

use std::net::TcpStream;
use std::time::Duration;

use etcd_config::ServerConfig;
use etcd_proto::etcdserverpb::cluster_client::ClusterClient;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    MemberListRequest, MemberRemoveRequest, PutRequest, RangeRequest, WatchCreateRequest,
    WatchRequest,
};
use etcd_server::{Error, Server};
use futures_util::stream;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};

const PATIENCE: Duration = Duration::from_secs(180);

fn channel(member: &Server) -> Channel {
    Endpoint::from_shared(member.client_urls().remove(0)).expect("a URL").connect_lazy()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_form_a_cluster_and_tell_their_urls() {
    let directory = tempfile::tempdir().unwrap();
    let members = Server::embed_cluster(3, directory.path(), &[]).await.unwrap();
    let put = PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    KvClient::new(channel(&members[0])).put(put).await.unwrap();
    let get = RangeRequest { key: "k".into(), ..Default::default() };
    assert_eq!(KvClient::new(channel(&members[2])).range(get).await.unwrap().into_inner().count, 1);

    let mut cluster = ClusterClient::new(channel(&members[1]));
    let listed = cluster.member_list(MemberListRequest { linearizable: true }).await.unwrap();
    let mut listed = listed.into_inner().members;
    listed.sort_by_key(|member| member.name.clone());
    let listed: Vec<_> = listed.into_iter().map(|it| (it.client_urls, it.peer_urls)).collect();
    assert_eq!(
        listed,
        members.iter().map(|it| (it.client_urls(), it.peer_urls())).collect::<Vec<_>>()
    );
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_could_never_form_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let error =
        async |flags| Server::embed_cluster(3, directory.path(), flags).await.err().unwrap();
    assert!(error(&["--wal-dir=log"]).await.to_string().contains("--wal-dir"));
    std::fs::create_dir(directory.path().join("m2")).unwrap();
    assert!(error(&[]).await.to_string().contains("m2 exists"));
}

async fn wait_until_closed(urls: &[String]) {
    let is_open = |url: &String| TcpStream::connect(url.trim_start_matches("http://")).is_ok();
    let closed = async {
        while urls.iter().any(is_open) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, closed).await.expect("the listeners are closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_member_drops_its_clients_while_nobody_awaits_the_failure() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--snapshot-count=20"];
    let member = Server::embed_cluster(1, directory.path(), &flags).await.unwrap().remove(0);
    let create = WatchCreateRequest { key: "quiet".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let watch = WatchClient::new(channel(&member)).watch(stream::iter([create])).await;
    let mut watch = watch.unwrap().into_inner();
    assert!(watch.message().await.unwrap().unwrap().created);

    // The flush for the next snapshot fails.
    let state = directory.path().join("m1/member/state");
    std::fs::rename(state, directory.path().join("lost")).unwrap();
    let mut client = KvClient::new(channel(&member));
    let put = PutRequest { key: "k".into(), ..Default::default() };
    let puts = async { while client.put(put.clone()).await.is_ok() {} };
    timeout(PATIENCE, puts).await.expect("a put fails");

    wait_until_closed(&[member.client_urls(), member.peer_urls()].concat()).await;
    let next = timeout(PATIENCE, watch.message()).await.expect("the watch ends");
    assert!(!matches!(next, Ok(Some(_))), "{next:?}");
    assert_eq!(member.failed().await.to_string(), member.failed().await.to_string());
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_closes_its_client_listeners() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--strict-reconfig-check=false"];
    let mut members = Server::embed_cluster(2, directory.path(), &flags).await.unwrap();
    let removed = members.remove(1);
    let listed =
        ClusterClient::new(channel(&removed)).member_list(MemberListRequest::default()).await;
    let id = listed.unwrap().into_inner().header.unwrap().member_id;
    let mut cluster = ClusterClient::new(channel(&members[0]));
    cluster.member_remove(MemberRemoveRequest { id }).await.unwrap();
    wait_until_closed(&removed.client_urls()).await;
    tokio::select! {
        error = removed.failed() => panic!("a removal is no failure: {error}"),
        () = removed.removed() => {}
    }
    removed.stop().await;
}

#[tokio::test]
async fn fields_that_were_set_are_checked_before_anything_is_opened() {
    let directory = tempfile::tempdir().unwrap();
    let urls = ["listen-client", "advertise-client", "listen-peer", "initial-advertise-peer"];
    let flags = urls.map(|name| format!("--{name}-urls=http://127.0.0.1:0"));
    let mut config = ServerConfig::from_flags(flags).unwrap();
    config.member.data_dir = directory.path().join("data");
    config.member.election_timeout = config.member.heartbeat_interval * 2;
    let error = Server::embed(config).await.err().expect("it is refused");
    assert!(matches!(&error, Error::Configuration(it) if it.contains("5 times")), "{error}");
    assert!(!directory.path().join("data").exists());
}
