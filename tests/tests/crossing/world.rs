//! The member, the proxy, the users and the keys of one round.

use std::collections::BTreeMap;
use std::process::Output;

use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Member, keyspaces};
use serde_json::{Value, json};

use super::round::{Access, Job, Limit, Round, Way};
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
        let config = ClusterConfig::loopback(1).flag("--unsafe-no-fsync");
        let config = keyspaces::FLAGS.into_iter().fold(config, ClusterConfig::flag);
        let cluster = Cluster::start(&config.flag(&format!("--quota-backend-bytes={STORE_BYTES}")));
        let client = cluster.members[0].client();
        client.add_user("root", PASSWORD).expect("a user");
        client.grant_role("root", "root").expect("a role");
        client.enable_auth().expect("root exists");
        std::fs::write(cluster.home.path().join("password"), PASSWORD).expect("a file");
        let proxy = match round.way {
            Way::Direct => None,
            Way::Proxy => Some(grpc_proxy(&cluster, &[])),
        };
        let world = World { round, proxy, cluster };
        world.apply(&world.tenants());
        let root = world.root();
        for (key, value) in data("/team/data/", DATA_KEYS) {
            root.put(&world.real(&key), &value).expect("no limit yet");
        }
        root.put(&world.real("/team/services/web"), "10.0.0.1").expect("no limit yet");
        world.apply(&world.limits());
        world
    }

    fn tenants(&self) -> Value {
        let password = self.cluster.home.path().join("password");
        let mut file = json!({"users": {"root": {}}});
        for (user, max_bytes) in [("team", "1MiB"), ("quiet", "1MiB"), ("neighbour", "2MiB")] {
            let prefix = self.prefix(user);
            file["users"][user] = match self.access(user) {
                Access::Permissions => json!({"read-write": [prefix], "password-file": password}),
                Access::Keyspace => json!({"keyspace": prefix, "password-file": password}),
            };
            file["prefixes"][prefix] = json!({"max-bytes": max_bytes});
        }
        if self.round.others == Access::Permissions {
            file["users"]["neighbour"]["read"] = json!([self.prefix("team")]);
        }
        file
    }

    fn access(&self, user: &str) -> Access {
        if user == "team" { self.round.team } else { self.round.others }
    }

    /// The prefix under which root finds all keys of a tenant.
    pub(super) fn prefix(&self, user: &str) -> String {
        match self.access(user) {
            Access::Permissions => format!("/{user}/"),
            Access::Keyspace => format!("/keyspaces/{user}/"),
        }
    }

    /// Root's name of a key of the team.
    pub(super) fn real(&self, key: &str) -> String {
        match self.round.team {
            Access::Permissions => key.to_owned(),
            Access::Keyspace => self.prefix("team") + key,
        }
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
        json!({"users": {"team": user}, "prefixes": {self.prefix("team"): prefix}})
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

    /// The team's keys with a prefix, under the team's names. Root reads them.
    pub(super) fn keys(&self, prefix: &str) -> Keys {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let found = self.root().get_prefix(&self.real(prefix)).expect("root is exempt from rates");
        let hidden_bytes = self.real("").len();
        found.iter().map(|it| (text(&it.key[hidden_bytes..]), text(&it.value))).collect()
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
