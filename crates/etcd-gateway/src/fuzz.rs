//! The fuzz target of JSON requests.

use crate::json::descriptors;
use crate::json::from_proto;
use crate::json::scanner::{ScanResult, Scanner};
use crate::json::to_proto;

const METHODS: [&str; 3] = ["KV/Txn", "Watch/Watch", "Cluster/MemberAdd"];

/// Transcodes the first value as several requests, which must then print. Returns how many accept it.
pub fn run(input: &[u8]) -> usize {
    let mut scanner = Scanner::new();
    let mut steps = input.iter().map(|byte| scanner.step(*byte)).enumerate();
    let json = match steps.find(|(_, step)| !matches!(step, Ok(ScanResult::Inside))) {
        Some((at, Ok(ScanResult::Last))) => &input[..=at],
        Some((at, Ok(ScanResult::Ended))) => &input[..at],
        _ => return 0,
    };
    let accepted = METHODS.iter().filter_map(|name| {
        let message = descriptors::method(&format!("/etcdserverpb.{name}"))?.input();
        let wire = to_proto::transcode(&message, json.trim_ascii_start()).ok()?;
        from_proto::print(&message, wire.into(), &mut Vec::new()).expect("valid protobuf");
        Some(())
    });
    accepted.count()
}

/// An object with fields of all types.
pub fn seed() -> Vec<u8> {
    br#"{"compare":[{"key":"YQ==","target":"MOD","mod_revision":"1.0e1","result":2}],
    "success":[{"request_txn":{"failure":[{"requestPut":{"key":"_-8","lease":-7,"prev_kv":true}}]}}],
    "create_request":{"filters":["NOPUT",1],"key":null},"peerURLs":["\n\ud83d\ude00"]}"#
        .to_vec()
}

#[test]
fn the_seed_is_valid() {
    assert_eq!(run(&seed()), METHODS.len());
}
