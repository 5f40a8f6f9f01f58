//! Tests of transcoding JSON to protobuf, and of the errors for invalid input.

use etcd_proto::etcdserverpb::compare::TargetUnion;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    Compare, MemberAddRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use prost::Message;

use crate::json::descriptors::message;
use crate::json::scanner::{ScanResult, Scanner};
use crate::json::to_proto::transcode;

#[track_caller]
fn check<T: Message + Default + PartialEq + std::fmt::Debug>(name: &str, json: &str, expected: T) {
    let wire = transcode(&message(name), json.as_bytes()).expect(json);
    assert_eq!(T::decode(&wire[..]).expect("a message"), expected, "{json}");
}

#[track_caller]
fn check_range(json: &str, expected: RangeRequest) {
    check("etcdserverpb.RangeRequest", json, expected);
}

#[track_caller]
fn check_error(json: &str, error: &str) {
    let wire = transcode(&message("etcdserverpb.RangeRequest"), json.as_bytes());
    assert_eq!(wire.expect_err(json), format!("proto: {error}"), "{json}");
}

fn key(key: &'static [u8]) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

#[test]
fn both_names_of_a_field_are_accepted_and_unknown_fields_are_ignored() {
    let range = RangeRequest { range_end: "b".into(), limit: 5, ..key(b"a") };
    check_range("{\"key\":\"YQ==\",\"range_end\":\"Yg==\",\"limit\":5}", range.clone());
    let json = "{\"x\":[{\"key\":1}],\"key\":\"YQ==\",\"rangeEnd\":\"Yg==\",\"limit\":\"5\"}";
    check_range(json, range);
    check_range("{}", RangeRequest::default());
    let json = "{\"peerURLs\":[\"http://a\"],\"isLearner\":true}";
    let peer_urls = vec!["http://a".to_owned()];
    check("etcdserverpb.MemberAddRequest", json, MemberAddRequest { peer_urls, is_learner: true });
}

#[test]
fn numbers_come_in_many_notations() {
    for number in ["12", "\"12\"", "12.0", "1.2e1", "\"120e-1\"", "\"12 x\""] {
        let json = format!("{{\"limit\":{number}}}");
        check_range(&json, RangeRequest { limit: 12, ..RangeRequest::default() });
    }
    let json = "{\"revision\":\"-9223372036854775808\"}";
    check_range(json, RangeRequest { revision: i64::MIN, ..RangeRequest::default() });
}

#[test]
fn bytes_come_in_either_alphabet_and_padded_or_not() {
    for text in ["+/8=", "+/8", "-_8=", "-_8", "+/9=", "\\n+/8=\\r\\n\\n"] {
        check_range(&format!("{{\"key\":\"{text}\"}}"), key(b"\xfb\xff"));
    }
}

#[test]
fn enums_are_names_or_numbers() {
    let sorted = RangeRequest { sort_order: 2, ..RangeRequest::default() };
    check_range("{\"sort_order\":\"DESCEND\"}", sorted.clone());
    check_range("{\"sort_order\":2}", sorted);
    check_range("{\"sort_order\":\"SIDEWAYS\"}", RangeRequest::default());
    let json = "{\"filters\":[\"NODELETE\",\"NOTHING\",0]}";
    let filters = WatchCreateRequest { filters: vec![1, 0], ..WatchCreateRequest::default() };
    check("etcdserverpb.WatchCreateRequest", json, filters);
}

#[test]
fn null_leaves_a_field_unset() {
    check_range("{\"key\":null,\"limit\":null,\"serializable\":null}", RangeRequest::default());
    check("etcdserverpb.TxnRequest", "{\"compare\":null}", TxnRequest::default());
}

#[test]
fn nested_messages_are_transcoded() {
    let json = "{\"compare\":[{\"target\":\"VERSION\",\"key\":\"YQ==\",\"version\":\"0\"}],\
                \"success\":[{\"request_put\":{\"key\":\"YQ==\",\"value\":\"Yg==\"}},\
                {\"requestRange\":{}}]}";
    let compare = Compare {
        key: "a".into(),
        target_union: Some(TargetUnion::Version(0)),
        ..Compare::default()
    };
    let put = PutRequest { key: "a".into(), value: "b".into(), ..PutRequest::default() };
    let operation = |request| RequestOp { request: Some(request) };
    let range = operation(Request::RequestRange(RangeRequest::default()));
    let txn = TxnRequest {
        compare: vec![compare],
        success: vec![operation(Request::RequestPut(put)), range],
        failure: Vec::new(),
    };
    check("etcdserverpb.TxnRequest", json, txn);
}

#[test]
fn errors_for_invalid_values_match_go() {
    check_error("null", "syntax error (line 1:1): unexpected token null");
    check_error("[]", "syntax error (line 1:1): unexpected token [");
    check_error("{\"key\":5}", "(line 1:8): invalid value for bytes field key: 5");
    check_error("{\"key\":\"a\"}", "(line 1:8): invalid value for bytes field key: \"a\"");
    check_error("{\"key\":{}}", "(line 1:8): invalid value for bytes field key: {");
    check_error("{\n \"range_end\":[]}", "(line 2:14): invalid value for bytes field rangeEnd: [");
    check_error("{\"limit\":\"x\"}", "(line 1:10): invalid value for int64 field limit: \"x\"");
    check_error("{\"limit\":1.5}", "(line 1:10): invalid value for int64 field limit: 1.5");
    check_error(
        "{\"serializable\":\"true\"}",
        "(line 1:17): invalid value for bool field serializable: \"true\"",
    );
    check_error(
        "{\"sort_order\":true}",
        "(line 1:15): invalid value for enum field sortOrder: true",
    );
    check_error("{\"key\":\"\",\"key\":\"\"}", "(line 1:11): duplicate field \"key\"");
    check_error(
        "{\"rangeEnd\":\"\",\"range_end\":\"\"}",
        "(line 1:16): duplicate field \"range_end\"",
    );
    let wire =
        transcode(&message("etcdserverpb.RequestOp"), b"{\"request_put\":{},\"request_range\":{}}");
    let error = "proto: (line 1:19): error parsing \"request_range\", oneof \
                     etcdserverpb.RequestOp.request is already set";
    assert_eq!(wire, Err(error.to_owned()));
}

/// Pseudo-random bytes, biased towards JSON punctuation and field names.
fn noise(seed: u64) -> impl Iterator<Item = u8> {
    const PUNCTUATION: &[u8] = b"{}[]\",:\\u0123e+-.tfn \n";
    const NAMES: &[u8] = b"keyvaluerange_endlimit";
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    std::iter::repeat_with(move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        let query = usize::from((state >> 8) as u8);
        match state % 3 {
            0 => PUNCTUATION[query % PUNCTUATION.len()],
            1 => (state >> 8) as u8,
            _ => NAMES[query % NAMES.len()],
        }
    })
}

/// Scans the input, and transcodes it if the syntax is valid.
fn read(json: &[u8]) {
    let mut scanner = Scanner::new();
    for (at, byte) in json.iter().enumerate() {
        match scanner.step(*byte) {
            Ok(ScanResult::Inside) => {}
            Ok(ScanResult::Last) => {
                let json = json[..=at].trim_ascii_start();
                let _ = transcode(&message("etcdserverpb.TxnRequest"), json);
                return;
            }
            Ok(ScanResult::Ended) | Err(_) => return,
        }
    }
}

#[test]
fn random_input_does_not_panic() {
    let valid = b"{\"compare\":[{\"version\":\"1\",\"key\":\"YQ\"}],\"success\":[{\"request_put\":\
                 {\"key\":\"\\u0041\\ud83d\\ude00\",\"lease\":-1.0e2}}],\"x\":[{},null,true]}";
    for seed in 0..2000 {
        let noise: Vec<u8> = noise(seed).take(64).collect();
        read(&noise);
        let mut mutated = valid.to_vec();
        for change in noise.chunks(4).take(1 + seed as usize % 4) {
            let at = usize::from(change[0]) * 7 % mutated.len();
            mutated[at] = change[1];
        }
        read(&mutated);
    }
}
