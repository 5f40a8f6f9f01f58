//! A program can run members on free ports.

use etcd_proto::etcdserverpb::cluster_client::ClusterClient;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::{MemberListRequest, PutRequest, RangeRequest};
use etcd_server::Server;
use tonic::transport::{Channel, Endpoint};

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
