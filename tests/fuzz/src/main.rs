//! The libFuzzer program. `FUZZ_TARGET` selects the target, whose seeds it first writes to the
//! directory `corpus`.

#![no_main]

use std::sync::LazyLock;

use etcd_fuzz::{bolt, seeds, wal, x509};

static TARGET: LazyLock<fn(&[u8]) -> usize> = LazyLock::new(|| {
    let (run, seeds): (fn(&[u8]) -> usize, _) = match std::env::var("FUZZ_TARGET").as_deref() {
        Ok("requests") => (requests, seeds::seeds().into_iter().map(|it| it.1).collect()),
        Ok("x509") => (x509::run, vec![x509::seed()]),
        Ok("bolt") => (bolt::run, vec![bolt::seed()]),
        Ok("wal") => (wal::run, vec![wal::seed()]),
        Ok("http2") => (etcd_transport::fuzz::run, vec![etcd_transport::fuzz::seed()]),
        Ok("peer") => (etcd_raft::fuzz::run, vec![etcd_raft::fuzz::seed()]),
        Ok("json") => (etcd_gateway::fuzz::run, vec![etcd_gateway::fuzz::seed()]),
        other => panic!("FUZZ_TARGET names no target: {other:?}"),
    };
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(format!("corpus/seed-{number}"), seed).expect("a directory `corpus`");
    }
    run
});

fn requests(input: &[u8]) -> usize {
    etcd_fuzz::run(input);
    0
}

libfuzzer_sys::fuzz_target!(init: { LazyLock::force(&TARGET); }, |input: &[u8]| { TARGET(input); });
