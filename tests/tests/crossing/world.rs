//! The member, the proxy, the users and the keys of one round.

use std::collections::BTreeMap;
use std::process::Output;

use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Member};
use serde_json::{Value, json};

use super::round::{Job, Limit, Round, Way};
use crate::proxies::setup::grpc_proxy;

pub(super) const PASSWORD: &str = "secret";
/// The team has so many keys below `/team/data/`, and one more for discovery.
pub(super) const DATA_KEYS: usize = 100;
pub(super) const MAX_WATCHERS: usize = 20;
pub(super) const MAX_LEASES: usize = 3;
pub(super) const STORE_BYTES: usize = 32 << 20;

const VALUE_BYTES: usize = 1000;
const REQUESTS_PER_SECOND: usize = 20;
/// The team's data take this rate four seconds, which is longer than a member lets a request wait.
const BYTES_PER_SECOND: usize = DATA_KEYS * VALUE_BYTES / 4;

pub(super) type Keys = BTreeMap<String, String>;

pub(super) struct World<'a> {
    pub(super) round: &'a Round,
    proxy: Option<Member>,
    cluster: Cluster,
}

impl World<'_> {
    pub(super) fn start(round: &Round) -> World<'_> {
        let config = ClusterConfig::loopback(1).flag("--bcrypt-cost=4").flag("--unsafe-no-fsync");
        let cluster = Cluster::start(&config.flag(&format!("--quota-backend-bytes={STORE_BYTES}")));
        let client = cluster.members[0].client();
        client.add_user("root", PASSWORD).expect("a user");
        client.grant_role("root", "root").expect("a role");
        std::fs::write(cluster.home.path().join("password"), PASSWORD).expect("a file");
        let proxy = match round.way {
            Way::Direct => None,
            Way::Proxy => Some(grpc_proxy(&cluster, &[])),
        };
        let world = World { round, proxy, cluster };
        world.apply(&world.tenants());
        for (key, value) in data("/team/data/", DATA_KEYS) {
            client.put(&key, &value).expect("no limit yet");
        }
        client.put("/team/services/web", "10.0.0.1").expect("no limit yet");
        world.apply(&world.limits());
        client.enable_auth().expect("root exists");
        world
    }

    fn tenants(&self) -> Value {
        let password = self.cluster.home.path().join("password");
        json!({"users": {
            "root": {},
            "team": {"read-write": ["/team/"], "password-file": password},
            "quiet": {"read-write": ["/quiet/"], "password-file": password},
            "neighbour": {"read-write": ["/neighbour/"], "read": ["/team/"], "password-file": password},
        }, "prefixes": {
            "/team/": {"max-bytes": "1MiB"},
            "/quiet/": {"max-bytes": "1MiB"},
            "/neighbour/": {"max-bytes": "2MiB"},
        }})
    }

    fn limits(&self) -> Value {
        let mut user = json!({"max-watchers": 1000});
        let mut prefix = json!({"max-bytes": "1MiB"});
        for limit in &self.round.limits {
            match limit {
                Limit::RequestRate => user["requests-per-second"] = json!(REQUESTS_PER_SECOND),
                Limit::ByteRate => prefix["bytes-per-second"] = json!(BYTES_PER_SECOND),
                Limit::FullQuota => prefix["max-keys"] = json!(DATA_KEYS + 1),
                Limit::Watchers => user["max-watchers"] = json!(MAX_WATCHERS),
                Limit::Leases if matches!(self.round.job, Job::Lease) => {
                    user["max-leases"] = json!(MAX_LEASES);
                }
                Limit::Leases => {}
            }
        }
        json!({"users": {"team": user}, "prefixes": {"/team/": prefix}})
    }

    pub(super) fn has(&self, limit: Limit) -> bool {
        self.round.limits.contains(&limit)
    }

    /// The member or the proxy, whichever the tenants use.
    pub(super) fn endpoint(&self) -> &Member {
        self.proxy.as_ref().unwrap_or(&self.cluster.members[0])
    }

    pub(super) fn client(&self, user: &str) -> Client {
        self.endpoint().client().login(user, PASSWORD).expect("a login")
    }

    pub(super) fn root(&self) -> Client {
        self.cluster.members[0].client().login("root", PASSWORD).expect("a login")
    }

    pub(super) fn etcdctl(&self, user: &str) -> Etcdctl {
        Etcdctl::ours().with_endpoints(&[&self.endpoint().client_url]).with_user(user, PASSWORD)
    }

    /// Runs `tenant apply` as root, at the member.
    #[track_caller]
    pub(super) fn apply(&self, file: &Value) {
        let etcdctl = Etcdctl::ours().with_endpoints(&[&self.cluster.members[0].client_url]);
        let etcdctl = etcdctl.with_user("root", PASSWORD);
        assert_success(&etcdctl.run(&["tenant", "apply", "-"], &file.to_string()));
    }

    /// The keys with a prefix, as root reads them.
    pub(super) fn keys(&self, prefix: &str) -> Keys {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let found = self.root().get_prefix(prefix).expect("root is exempt from rates");
        found.iter().map(|it| (text(&it.key), text(&it.value))).collect()
    }
}

pub(super) fn data(prefix: &str, count: usize) -> Keys {
    let pair = |number| (format!("{prefix}{number:03}"), format!("{number:0VALUE_BYTES$}"));
    (0..count).map(pair).collect()
}

#[track_caller]
pub(super) fn assert_success(output: &Output) {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
