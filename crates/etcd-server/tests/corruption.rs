//! Each corruption check (initial, periodic, compaction hash) detects a member with different keys.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_config::ServerConfig;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, CompactionRequest, PutRequest, RangeRequest,
};
use etcd_server::Server;
use etcd_storage::{Batch, Storage, StorageOptions, Table};
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

/// How long a test waits for a leader or for the corruption alarm.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A cluster of three members. Tests corrupt a value of the last one while it is stopped.
struct Cluster {
    directory: TempDir,
    /// Those of the client and the peer listener of each member.
    addresses: Vec<(SocketAddr, SocketAddr)>,
    flags: &'static [&'static str],
}

impl Cluster {
    fn new(flags: &'static [&'static str]) -> Cluster {
        let directory = TempDir::with_prefix("etcd-test-").expect("a directory");
        // Each cluster has its own host, so that no other test takes a port while it is unused.
        static CLUSTERS: AtomicU8 = AtomicU8::new(1);
        let host = Ipv4Addr::new(127, 0, 1, CLUSTERS.fetch_add(1, Ordering::Relaxed));
        // All listeners are bound at the same time, so that their ports differ.
        let listeners: Vec<TcpListener> =
            (0..6).map(|_| TcpListener::bind((host, 0)).expect("a free port")).collect();
        let address = |listener: &TcpListener| listener.local_addr().expect("it is bound");
        let addresses =
            listeners.chunks(2).map(|pair| (address(&pair[0]), address(&pair[1]))).collect();
        Cluster { directory, addresses, flags }
    }

    fn data(&self, number: usize) -> PathBuf {
        self.directory.path().join(number.to_string())
    }

    fn config(&self, number: usize, flags: &[&str]) -> ServerConfig {
        let (client, peer) = self.addresses[number];
        let entry = |(number, (_, peer)): (usize, &(SocketAddr, SocketAddr))| {
            format!("m{number}=http://{peer}")
        };
        let cluster: Vec<String> = self.addresses.iter().enumerate().map(entry).collect();
        let mut args = vec![
            format!("--name=m{number}"),
            format!("--data-dir={}", self.data(number).display()),
            format!("--listen-client-urls=http://{client}"),
            format!("--advertise-client-urls=http://{client}"),
            format!("--listen-peer-urls=http://{peer}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
            format!("--initial-cluster={}", cluster.join(",")),
        ];
        args.extend(self.flags.iter().chain(flags).map(|flag| (*flag).to_owned()));
        ServerConfig::from_flags(args).expect("valid flags")
    }

    async fn start(&self) -> Vec<Server> {
        let [first, second, third] =
            [0, 1, 2].map(|number| Server::embed(self.config(number, &[])));
        let started = tokio::try_join!(first, second, third);
        let (first, second, third) = started.expect("the cluster starts");
        vec![first, second, third]
    }

    /// Puts a key, stops the last member and changes the value that it has.
    async fn corrupt_last_member(&self, servers: &mut Vec<Server>) {
        let put = PutRequest { key: "k".into(), value: "right".into(), ..Default::default() };
        let mut client = KvClient::new(self.channel(0));
        client.put(put).await.expect("the request succeeds");
        self.wait_for_value(2).await;
        servers.pop().expect("there are three").stop().await;
        // The others have a leader then, so the last member does not lead when it returns.
        self.wait_for_value(0).await;
        let state = self.data(2).join("member/state");
        let storage = Storage::open(&state, StorageOptions::default()).expect("it was closed");
        let mut rows = Vec::new();
        let all = &[][..]..&[0xff; 32][..];
        let scanned = storage.scan(Table::Key, all, |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            std::ops::ControlFlow::Continue(())
        });
        scanned.expect("it can be read");
        assert!(!rows.is_empty(), "the last member has the key");
        // The table is append-only, so all rows are deleted and written again.
        let mut removal = Batch::new();
        removal.delete_range(Table::Key, &[]..&[]);
        storage.commit(removal).expect("the storage is writable");
        let mut batch = Batch::new();
        for (key, mut value) in rows {
            let at = value.windows(5).position(|part| part == b"right").expect("the value");
            value[at..at + 5].copy_from_slice(b"wrong");
            batch.put(Table::Key, &key, &value);
        }
        storage.commit(batch).expect("the storage is writable");
        storage.flush().expect("the storage is writable");
    }

    /// Waits until a linearizable read at a member returns the put.
    async fn wait_for_value(&self, number: usize) {
        let deadline = Instant::now() + TIMEOUT;
        let mut client = KvClient::new(self.channel(number));
        let response = loop {
            match client.range(RangeRequest { key: "k".into(), ..Default::default() }).await {
                Ok(response) => break response.into_inner(),
                Err(status) => assert!(Instant::now() < deadline, "{status}"),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        assert_eq!(response.kvs.first().map(|kv| &kv.value), Some(&Bytes::from_static(b"right")));
    }

    fn channel(&self, number: usize) -> Channel {
        let url = format!("http://{}", self.addresses[number].0);
        Endpoint::from_shared(url).expect("a URL").connect_lazy()
    }

    /// Waits for an alarm, and returns its member id.
    async fn wait_for_alarm(&self) -> u64 {
        let deadline = Instant::now() + TIMEOUT;
        let mut client = MaintenanceClient::new(self.channel(0));
        loop {
            let get = AlarmRequest { action: AlarmAction::Get as i32, ..Default::default() };
            let alarms = client.alarm(get).await.expect("the request succeeds").into_inner().alarms;
            if let Some(&AlarmMember { member_id, alarm }) = alarms.first() {
                assert_eq!(alarm, AlarmType::Corrupt as i32);
                return member_id;
            }
            assert!(Instant::now() < deadline, "no alarm");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The id of the last member.
    async fn last_id(&self) -> u64 {
        let mut client = MaintenanceClient::new(self.channel(2));
        let status = client.status(etcd_proto::etcdserverpb::StatusRequest::default()).await;
        status.expect("the request succeeds").into_inner().header.expect("a header").member_id
    }
}

async fn stop(servers: Vec<Server>) {
    for server in servers {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_different_keys_does_not_start() {
    let cluster = Cluster::new(&[]);
    let mut servers = cluster.start().await;
    cluster.corrupt_last_member(&mut servers).await;
    let config = cluster.config(2, &["--feature-gates=InitialCorruptCheck=true"]);
    let error = Server::embed(config).await.err().expect("it must not start").to_string();
    assert!(error.contains("found data inconsistency with peers"), "{error}");
    stop(servers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_the_same_keys_starts() {
    let cluster = Cluster::new(&["--feature-gates=InitialCorruptCheck=true"]);
    let mut servers = cluster.start().await;
    servers.pop().expect("there are three").stop().await;
    servers.push(Server::embed(cluster.config(2, &[])).await.expect("the initial check passes"));
    stop(servers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_checks_find_a_member_with_different_keys() {
    let cluster = Cluster::new(&["--corrupt-check-time=200ms"]);
    let mut servers = cluster.start().await;
    cluster.corrupt_last_member(&mut servers).await;
    servers.push(Server::embed(cluster.config(2, &[])).await.expect("the initial check is off"));
    let last = cluster.last_id().await;
    assert_eq!(cluster.wait_for_alarm().await, last);
    stop(servers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_checks_find_a_member_with_different_keys() {
    let cluster =
        Cluster::new(&["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=200ms"]);
    let mut servers = cluster.start().await;
    cluster.corrupt_last_member(&mut servers).await;
    servers.push(Server::embed(cluster.config(2, &[])).await.expect("the initial check is off"));
    let last = cluster.last_id().await;
    let mut client = KvClient::new(cluster.channel(0));
    let compaction = CompactionRequest { revision: 2, physical: true };
    client.compact(compaction).await.expect("the request succeeds");
    assert_eq!(cluster.wait_for_alarm().await, last);
    stop(servers).await;
}
