//! An embedded member leaves nothing behind when it is dropped, and does not change its host's umask.

use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use etcd_config::ServerConfig;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use etcd_server::Server;
use etcd_storage::{Log, LogOptions, Storage, StorageOptions};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use rustix::fs::Mode;
use rustix::process::umask;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::{Channel, Endpoint};

const FAILURE: &str = "the first test fails";

/// The ports and directories of a cluster, which several starts share.
struct Site {
    directory: TempDir,
    /// Those of the client and the peer listener of each member.
    addresses: Vec<[SocketAddr; 2]>,
}

impl Site {
    fn new(members: usize) -> Site {
        // Each has its own host, so that no other test takes a port while it is unused.
        static SITES: AtomicU8 = AtomicU8::new(1);
        let host = Ipv4Addr::new(127, 0, 2, SITES.fetch_add(1, Ordering::Relaxed));
        let bind = |_| [(); 2].map(|()| TcpListener::bind((host, 0)).expect("a free port"));
        let listeners: Vec<_> = (0..members).map(bind).collect();
        let address = |listener: &TcpListener| listener.local_addr().expect("it is bound");
        let addresses = listeners.iter().map(|pair| pair.each_ref().map(address)).collect();
        Site { directory: tempfile::tempdir().expect("a directory"), addresses }
    }

    fn data(&self, number: usize) -> PathBuf {
        self.directory.path().join(format!("m{number}"))
    }

    fn config(&self, number: usize, flags: &[String]) -> ServerConfig {
        let [client, peer] = self.addresses[number];
        let peers = self.addresses.iter().enumerate();
        let peers: Vec<_> = peers.map(|(at, [_, peer])| format!("m{at}=http://{peer}")).collect();
        let own = [
            format!("--name=m{number}"),
            format!("--data-dir={}", self.data(number).display()),
            format!("--listen-client-urls=http://{client}"),
            format!("--advertise-client-urls=http://{client}"),
            format!("--listen-peer-urls=http://{peer}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
            format!("--initial-cluster={}", peers.join(",")),
        ];
        ServerConfig::from_flags([&own, flags].concat()).expect("valid flags")
    }

    async fn start(&self) -> Vec<Server> {
        let starts = (0..self.addresses.len()).map(|at| Server::embed(self.config(at, &[])));
        try_join_all(starts).await.expect("the members start")
    }

    fn channel(&self) -> Channel {
        let url = format!("http://{}", self.addresses[0][0]);
        Endpoint::from_shared(url).expect("a URL").connect_lazy()
    }

    async fn put(&self) {
        let put = PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
        KvClient::new(self.channel()).put(put).await.expect("a put");
    }

    /// Does not wait: everything must be free by the time that a drop returns.
    fn assert_free(&self) {
        for (number, addresses) in self.addresses.iter().enumerate() {
            for address in addresses {
                TcpListener::bind(address).expect("the port is free");
            }
            let member = self.data(number).join("member");
            Log::open(&member.join("log"), &LogOptions::default()).expect("the log is free");
            let state = Storage::open(&member.join("state"), StorageOptions::default());
            state.expect("the state is free");
        }
    }

    /// What the test after a failed one does: it starts the same members, which have the key of the first.
    fn run_next_test(&self, runtime: &Runtime) {
        self.assert_free();
        runtime.block_on(async {
            let _members = self.start().await;
            let get = RangeRequest { key: "k".into(), ..Default::default() };
            let found = KvClient::new(self.channel()).range(get).await.expect("a range");
            assert_eq!(found.into_inner().count, 1);
        });
    }
}

fn current_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime")
}

fn multi_thread() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime")
}

/// Runs `test` as `#[tokio::test]` does: its panic also drops the runtime.
fn expect_failure(runtime: Runtime, test: impl Future<Output = ()>) {
    let panic = catch_unwind(AssertUnwindSafe(move || runtime.block_on(test)));
    let panic = panic.expect_err("it panics");
    assert_eq!(panic.downcast_ref::<String>().map(String::as_str), Some(FAILURE));
}

fn check_after_panic(runtime: fn() -> Runtime) {
    let site = Site::new(1);
    expect_failure(runtime(), async {
        let members = site.start().await;
        site.put().await;
        let create = WatchCreateRequest { key: "k".into(), ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = stream::iter([create]).chain(stream::pending());
        let _watch = WatchClient::new(site.channel()).watch(requests).await.expect("a watch");
        // The member is dropped first, while its client is connected.
        let _members = members;
        std::panic::panic_any(FAILURE.to_owned());
    });
    site.run_next_test(&runtime());
}

#[test]
fn a_panic_on_a_current_thread_runtime_does_not_break_the_next_test() {
    check_after_panic(current_thread);
}

#[test]
fn a_panic_on_a_multi_thread_runtime_does_not_break_the_next_test() {
    check_after_panic(multi_thread);
}

#[test]
fn a_runtime_that_is_dropped_frees_the_members_in_its_tasks() {
    for runtime in [current_thread, multi_thread] {
        let site = Site::new(1);
        expect_failure(runtime(), async {
            let member = site.start().await.remove(0);
            tokio::spawn(async move { member.failed().await });
            site.put().await;
            std::panic::panic_any(FAILURE.to_owned());
        });
        site.run_next_test(&runtime());
    }
}

#[test]
fn a_cluster_outlives_its_runtime_and_is_dropped_outside_of_one() {
    let site = Site::new(3);
    let members = current_thread().block_on(site.start());
    current_thread().block_on(site.put());
    drop(members);
    site.assert_free();
}

#[tokio::test]
async fn a_start_that_is_cancelled_without_a_quorum_frees_everything() {
    let site = Site::new(3);
    let dialer = etcd_transport::Dialer::new(Default::default());
    let url = format!("http://{}", site.addresses[0][1]);
    let serves_peers = async {
        while dialer.get(&url, "/version", Duration::from_secs(60)).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let mut starting = tokio::spawn(Server::embed(site.config(0, &[])));
    tokio::select! {
        started = &mut starting => panic!("it has no quorum: {:?}", started.map(Result::err)),
        () = serves_peers => starting.abort(),
    }
    assert!(starting.await.is_err_and(|error| error.is_cancelled()));
    site.assert_free();
}

/// The files in `directory` that another user can reach and read.
fn exposed(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory").map(|it| it.expect("an entry"));
    let found = entries.flat_map(|entry| {
        let metadata = entry.metadata().expect("the member is stopped");
        match metadata.permissions().mode() & 0o077 {
            0 => Vec::new(),
            _ if metadata.is_dir() => exposed(&entry.path()),
            _ => vec![entry.path()],
        }
    });
    found.collect()
}

#[tokio::test]
async fn data_are_private_and_the_umask_stays() {
    let open = Mode::empty();
    umask(open);
    let site = Site::new(1);
    let (root, log) = (site.directory.path(), site.directory.path().join("log"));
    for directory in [&site.data(0), &log] {
        fs::create_dir(directory).unwrap();
    }
    let flags = [
        format!("--wal-dir={}", log.display()),
        format!("--audit-log={}", root.join("audit.log").display()),
    ];
    for _ in 0..2 {
        let member = Server::embed(site.config(0, &flags)).await.unwrap();
        site.put().await;
        tokio::spawn(member.stop()).await.unwrap();
        assert_eq!(umask(open), open);
        assert_eq!(exposed(root), Vec::<PathBuf>::new());
        // The second start is on a directory that was copied carelessly.
        fs::set_permissions(site.data(0).join("member"), Permissions::from_mode(0o755)).unwrap();
        assert!(!exposed(root).is_empty(), "only that mode protects RocksDB's files");
    }
}
