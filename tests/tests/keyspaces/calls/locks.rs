//! Locks and elections with equal names in two keyspaces have nothing to do with each other.

use etcd_proto::v3electionpb::election_client::ElectionClient;
use etcd_proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use etcd_proto::v3lockpb::lock_client::LockClient;
use etcd_proto::v3lockpb::{LockRequest, UnlockRequest};

use super::hosted::{Hosted, User, all_events, all_keys, texts, with_tenants};

#[test]
fn a_lock_excludes_only_the_users_of_its_keyspace() {
    with_tenants(&[], async |Hosted { ann, bob, .. }| {
        for name in ["lock", ""] {
            let lock = async |user: &User| {
                let lease = user.grant().await;
                let request = LockRequest { name: name.into(), lease };
                let key =
                    LockClient::new(user.channel()).lock(request).await.unwrap().into_inner().key;
                assert_eq!(key, format!("{name}/{lease:x}"));
                key
            };
            let key = lock(ann).await;
            lock(bob).await;
            let mut queue = ann.watch(all_events(0)).await.unwrap();
            let unlock = async {
                queue.events(1).await;
                let request = UnlockRequest { key: key.clone() };
                LockClient::new(ann.channel()).unlock(request).await.unwrap();
            };
            let (next_key, ()) = tokio::join!(lock(ann), unlock);
            let keys = Vec::from_iter(ann.range(all_keys()).await.into_iter().map(|kv| kv.key));
            assert!(keys.contains(&next_key) && !keys.contains(&key), "{keys:?}");
        }
    });
}

#[test]
fn each_keyspace_elects_its_own_leader() {
    with_tenants(&[], async |Hosted { ann, bob, .. }| {
        let name = || LeaderRequest { name: "election".into() };
        let mut leaders = Vec::new();
        for user in [bob, ann] {
            let lease = user.grant().await;
            let request = CampaignRequest { name: name().name, lease, value: "first".into() };
            let campaign = ElectionClient::new(user.channel()).campaign(request).await;
            let leader = campaign.unwrap().into_inner().leader.unwrap();
            assert_eq!(leader.name, "election");
            assert_eq!(leader.key, format!("election/{lease:x}"));
            leaders.push(leader);
        }
        let leader = leaders.pop();
        let with_value = |value| [format!("election/{:x}={value}", leader.as_ref().unwrap().lease)];

        let mut election = ElectionClient::new(ann.channel());
        let mut observed = election.observe(name()).await.unwrap().into_inner();
        assert_eq!(texts(&observed.message().await.unwrap().unwrap().kv), with_value("first"));
        election
            .proclaim(ProclaimRequest { leader: leader.clone(), value: "second".into() })
            .await
            .unwrap();
        assert_eq!(texts(&observed.message().await.unwrap().unwrap().kv), with_value("second"));
        assert_eq!(
            texts(&election.leader(name()).await.unwrap().into_inner().kv),
            with_value("second")
        );

        election.resign(ResignRequest { leader }).await.unwrap();
        assert_eq!(ann.range(all_keys()).await, []);
        assert_eq!(bob.range(all_keys()).await.len(), 1);
    });
}
