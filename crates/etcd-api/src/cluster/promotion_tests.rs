//! Promotions that a follower forwards to the leader.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use etcd_membership::{ClusterId, Member, MemberId};
use etcd_proto::etcdserverpb::{AuthenticateRequest, MemberAddRequest};
use etcd_raft::Identity;
use etcd_transport::{ListenOptions, PeerListener, SanCheck};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::call::caller::Caller;
use crate::harness::{CLUSTER, Harness, MEMBER, api_options, dialer, leases};
use crate::{Error, LeaseOptions, Leases, MemberServices};

/// A leader whose peer listener has these services.
fn leader(grpc: Routes) -> Member {
    let urls = vec!["http://127.0.0.1:0".to_owned()];
    let options = ListenOptions { urls, ..ListenOptions::default() };
    let listener = PeerListener::bind(options, SanCheck::Skip).expect("a free port");
    let url = format!("http://{}", listener.local_addresses()[0]);
    tokio::spawn(listener.serve(grpc.prepare(), Router::new(), CancellationToken::new()));
    Member::unstarted(MemberId(7), vec![url])
}

/// A member of `cluster`, with just enough state to forward requests.
fn follower(harness: &Harness, cluster: ClusterId) -> MemberServices {
    let dialer = dialer();
    let connect = move |urls: &[String]| dialer.channel(urls).map_err(|error| error.to_string());
    let identity = Identity { cluster, member: MemberId(9) };
    let mut options = api_options(&prometheus::Registry::new());
    options.leases =
        Leases::new(identity.member, LeaseOptions { connect: Arc::new(connect), ..leases() });
    MemberServices::new(identity, harness.raft.clone(), harness.views.clone(), options)
}

async fn promote(
    follower: &MemberServices,
    leader: &Member,
    token: Option<&str>,
    id: u64,
) -> Option<Result<(), Error>> {
    let caller = Caller::forwarded(token.map(|token| token.parse().expect("ASCII")));
    let until = Instant::now() + Duration::from_secs(20);
    follower
        .cluster
        .service
        .promoter
        .forwarder
        .request_promotion(leader, &caller, MemberId(id), until)
        .await
}

#[tokio::test]
async fn the_leaders_decision_is_returned() {
    let harness = Harness::alone().await;
    harness.publish().await;
    let request = MemberAddRequest { peer_urls: vec!["http://b:1".to_owned()], is_learner: true };
    let added = harness.cluster().member_add(request).await.expect("a learner").into_inner();
    let learner = added.member.expect("the learner").id;
    let leader = leader(harness.services.add_peer_routes(Routes::default()));
    let elsewhere = follower(&harness, ClusterId(1));
    let follower = follower(&harness, CLUSTER);
    for (id, error) in [
        (1, Error::MemberNotFound),
        (MEMBER.0, Error::MemberNotLearner),
        (learner, Error::LearnerNotReady),
    ] {
        assert_eq!(promote(&follower, &leader, None, id).await, Some(Err(error)));
    }
    assert_eq!(promote(&elsewhere, &leader, None, 1).await, None, "another cluster");
}

#[tokio::test]
async fn the_leader_checks_the_callers_token() {
    let harness = Harness::alone().await;
    harness.publish().await;
    harness.enable_auth().await;
    let (name, password) = ("root".to_owned(), "secret".to_owned());
    let login = harness.auth().authenticate(AuthenticateRequest { name, password }).await;
    let token = login.expect("the right password").into_inner().token;
    let leader = leader(harness.services.add_peer_routes(Routes::default()));
    let follower = follower(&harness, CLUSTER);
    assert_eq!(promote(&follower, &leader, None, 1).await, None);
    assert_eq!(promote(&follower, &leader, Some("wrong"), 1).await, None);
    let decision = promote(&follower, &leader, Some(&token), 1).await;
    assert_eq!(decision, Some(Err(Error::MemberNotFound)));
}
