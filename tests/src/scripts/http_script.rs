//! Runs scripts of HTTP requests and their expected responses.
//!
//! ```text
//! % --a-flag=of-the-member
//!
//! # What comes next is explained here.
//! $ POST /v3/kv/range
//! : some-header: its value
//! < {"key":"YQ=="}
//! ----
//! 200
//! content-type: application/json
//! {"header":{"cluster_id":"…"}}
//! ```
//!
//! A request may also have these lines:
//!
//! ```text
//! <x ff00                     a body in hexadecimal, for binary data
//! ! 2                         reads only two lines of the response
//! & /v3/kv/put {"key":"YQ"}   is posted once the first line has arrived
//! = lease /ID                 binds `$lease` to this JSON pointer's value in the response
//! ```
//!
//! Responses are compared as JSON, since etcd varies the whitespace. The fields in `VARYING`
//! differ between runs and are replaced by `*`.

use std::fmt::Write as _;
use std::path::Path;

use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::Member;
use crate::clients::http_client;
use crate::scripts::transcript::Transcript;
use crate::wait::PATIENCE;

/// Fields that differ between runs, as a path suffix and a JSON field name.
const VARYING: &[(&str, &str)] = &[
    ("", "raft_term"),
    ("/status", "raftTerm"),
    ("/status", "raftIndex"),
    ("/status", "raftAppliedIndex"),
    ("/status", "dbSize"),
    ("/status", "dbSizeInUse"),
    ("/maintenance/hash", "hash"),
    ("/snapshot", "blob"),
    ("/snapshot", "remaining_bytes"),
    ("/timetolive", "TTL"),
];

/// The path suffixes of responses that have a header here, but none in etcd 3.7.
const NEWER_HEADERS: &[&str] = &["/defragment", "/snapshot", "/transfer-leadership"];

/// Lists that etcd returns in random order.
const UNORDERED: &[(&str, &str)] = &[("/timetolive", "keys")];

/// Equivalent texts. Which one etcd sends depends on the build of Go's protobuf library, and on
/// which end of its internal connection notices a timeout first.
const EQUIVALENT_TEXTS: &[(&str, &str)] = &[
    ("proto:\u{a0}", "proto: "),
    ("stream terminated by RST_STREAM with error code: CANCEL", "context deadline exceeded"),
];

/// The prefixes of the headers that are compared.
const SHOWN_HEADERS: &[&str] = &[
    "allow",
    "content-type",
    "grpc-metadata-",
    "grpc-trailer-",
    "location",
    "sec-websocket-version",
    "trailer",
    "www-authenticate",
    "x-content-type-options",
];

/// A parsed request of a script.
#[derive(Debug, Default)]
struct Call {
    method: String,
    path: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
    /// The number of response lines to read.
    lines: Option<usize>,
    /// The paths and bodies of requests to post while the response is streaming.
    side_requests: Vec<(String, String)>,
    /// The variables to bind, each with a JSON pointer into the response.
    variables: Vec<(String, String)>,
}

/// The member under test, and the script's variables.
struct Session {
    runtime: Runtime,
    url: String,
    variables: Vec<(String, String)>,
}

/// Runs a script against a new member and compares the responses with the recorded ones. With
/// `UPDATE_SCRIPTS` set, records them from a real etcd instead.
///
/// # Panics
///
/// When a response differs, or the script is invalid.
#[track_caller]
pub fn check(file: &Path) {
    let mut transcript = Transcript::read(file);
    let home = TempDir::with_prefix("etcd-test-").expect("a temporary directory");
    let member = start(home.path(), &transcript.flags);
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let mut session = Session {
        runtime: runtime.expect("a runtime"),
        url: member.client_url.clone(),
        variables: Vec::new(),
    };
    transcript.compare(|head| session.run(&read_head(head)));
    // Dropping the member first keeps its log, which would not help, out of the failure output.
    drop(member);
    transcript.finish();
}

/// Starts a member whose ids do not depend on the ports that it listens on.
fn start(home: &Path, flags: &[String]) -> Member {
    let mut member = Member::standalone(home);
    let peer_url = "http://127.0.0.1:2380";
    member.set_flag("--initial-advertise-peer-urls", peer_url);
    member.set_flag("--initial-cluster", &format!("alone={peer_url}"));
    member.set_flag("--advertise-client-urls", "http://127.0.0.1:2379");
    member.arguments.extend(flags.iter().cloned());
    member.start();
    member.wait_until_ready();
    let version = format!("{}/version", member.client_url);
    crate::wait::eventually("the storage's version", || {
        let response = http_client::request("GET", &version, &[])?;
        response.body.contains("\"storage\":\"3.7.0\"").then_some(())
    });
    member
}

impl Session {
    /// Sends a request and returns the response in script format.
    fn run(&mut self, call: &Call) -> String {
        let body = match std::str::from_utf8(&call.body) {
            Ok(text) => self.substitute(text).into_bytes(),
            Err(_) => call.body.clone(),
        };
        let mut request = Request::builder();
        request = request.method(&*call.method).uri(format!("{}{}", self.url, call.path));
        for (name, value) in &call.headers {
            request = request.header(name, self.substitute(value));
        }
        let request = request.body(Full::new(Bytes::from(body))).expect("a request");
        let side_requests: Vec<_> =
            call.side_requests.iter().map(|(p, b)| (p, self.substitute(b))).collect();
        let result = self.runtime.block_on(async {
            timeout(PATIENCE, exchange(&self.url, request, call.lines, &side_requests)).await
        });
        let Ok(result) = result else { return "no answer\n".to_owned() };
        let (status, headers, body) = match result {
            Ok(response) => response,
            Err(error) => return format!("no answer: {error}\n"),
        };
        let mut shown = format!("{status}\n");
        let mut headers: Vec<_> = headers.iter().filter(|(name, _)| is_shown(name)).collect();
        headers.sort_by_key(|(name, _)| name.as_str());
        for (name, value) in headers {
            let _ = writeln!(shown, "{name}: {}", String::from_utf8_lossy(value.as_bytes()));
        }
        for line in String::from_utf8_lossy(&body).lines() {
            shown.push_str(&self.show(call, line));
            shown.push('\n');
        }
        shown
    }

    fn show(&mut self, call: &Call, line: &str) -> String {
        let Ok(mut json) = serde_json::from_str::<Value>(line) else { return line.to_owned() };
        for (name, pointer) in &call.variables {
            if let Some(value) = json.pointer(pointer) {
                let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                self.variables.push((name.clone(), value));
            }
        }
        if NEWER_HEADERS.iter().any(|end| call.path.ends_with(end)) {
            for message in ["", "/result"] {
                if let Some(Value::Object(fields)) = json.pointer_mut(message) {
                    fields.retain(|name, _| name != "header");
                }
            }
        }
        mask(&call.path, &mut json);
        let mut text = json.to_string();
        for (name, value) in &self.variables {
            text = text.replace(&format!("\"{value}\""), &format!("\"${name}\""));
        }
        EQUIVALENT_TEXTS.iter().fold(text, |text, (one, other)| text.replace(one, other))
    }

    /// Replaces the variables in `text` by their values.
    fn substitute(&self, text: &str) -> String {
        let write = |text: String, (name, value): &(String, String)| {
            text.replace(&format!("${name}"), value)
        };
        self.variables.iter().fold(text.to_owned(), write)
    }
}

/// Sends a request and returns the status, headers and body. Stops reading after `lines` lines.
async fn exchange(
    url: &str,
    request: Request<Full<Bytes>>,
    lines: Option<usize>,
    side_requests: &[(&String, String)],
) -> Result<(u16, HeaderMap, Vec<u8>), String> {
    let client = Client::builder(TokioExecutor::new()).build_http();
    let sent = client.request(request).await;
    let (head, mut body) = sent.map_err(|error| error.to_string())?.into_parts();
    let mut read = Vec::new();
    let mut side_requests = side_requests.iter();
    loop {
        let complete = read.iter().filter(|byte| **byte == b'\n').count();
        if lines.is_some_and(|lines| complete >= lines) {
            break;
        }
        if complete > 0
            && let Some((path, body)) = side_requests.next()
        {
            let other = Full::new(Bytes::from(body.clone()));
            let other = Request::post(format!("{url}{path}")).body(other);
            let client = Client::builder(TokioExecutor::new()).build_http();
            let response = client.request(other.expect("a request")).await;
            let response: http::Response<Incoming> = response.map_err(|error| error.to_string())?;
            assert!(response.status().is_success(), "{path} {body}");
            continue;
        }
        match body.frame().await {
            None => break,
            Some(frame) => {
                let frame = frame.map_err(|error| error.to_string())?;
                read.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
            }
        }
    }
    Ok((head.status.as_u16(), head.headers, read))
}

fn is_shown(name: &http::HeaderName) -> bool {
    SHOWN_HEADERS.iter().any(|shown| name.as_str().starts_with(shown))
}

/// Replaces varying fields by `*` and sorts unordered lists. Negative values, such as a TTL of -1,
/// are meaningful and are kept.
fn mask(path: &str, json: &mut Value) {
    match json {
        Value::Object(members) => {
            for (name, value) in members {
                let is_in = |list: &[(&str, &str)]| {
                    list.iter().any(|(end, key)| path.ends_with(end) && name == key)
                };
                let varies = is_in(VARYING);
                match value {
                    Value::Array(values) if is_in(UNORDERED) => {
                        values.sort_by_key(ToString::to_string);
                    }
                    Value::String(text) if varies && !text.starts_with('-') => {
                        "*".clone_into(text);
                    }
                    Value::Number(_) if varies => *value = Value::from("*"),
                    _ => mask(path, value),
                }
            }
        }
        Value::Array(values) => values.iter_mut().for_each(|value| mask(path, value)),
        _ => {}
    }
}

fn read_head(head: &[String]) -> Call {
    let mut call = Call::default();
    for line in head {
        let (mark, rest) = line.split_once(' ').unwrap_or((line, ""));
        let pair = || {
            let (first, second) = rest.split_once(' ').unwrap_or((rest, ""));
            (first.to_owned(), second.to_owned())
        };
        match mark {
            "#" => {}
            "$" => (call.method, call.path) = pair(),
            ":" => {
                let (name, value) = rest.split_once(": ").unwrap_or((rest, ""));
                call.headers.push((name.to_owned(), value.to_owned()));
            }
            "<" => {
                if !call.body.is_empty() {
                    call.body.push(b'\n');
                }
                call.body.extend_from_slice(rest.as_bytes());
            }
            "<x" => call.body.extend(unhex(rest)),
            "!" => call.lines = Some(rest.parse().expect("a number of lines")),
            "&" => call.side_requests.push(pair()),
            "=" => call.variables.push(pair()),
            _ => panic!("unknown script line: {line}"),
        }
    }
    assert!(call.path.starts_with('/'), "the block has no request: {head:?}");
    call
}

fn unhex(digits: &str) -> Vec<u8> {
    let digits = digits.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).expect("ASCII"));
    digits.map(|pair| u8::from_str_radix(pair, 16).expect("two digits")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Call {
        read_head(&text.lines().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn every_kind_of_request_line_is_parsed() {
        let call = read("# why\n$ POST /v3/x\n: a: b\n< {}\n! 2\n= id /ID");
        assert_eq!((&*call.method, &*call.path, call.lines), ("POST", "/v3/x", Some(2)));
        assert_eq!(
            (call.headers, call.body),
            (vec![("a".to_owned(), "b".to_owned())], b"{}".into())
        );
        assert_eq!(call.variables, [("id".to_owned(), "/ID".to_owned())]);
        let call = read("$ GET /v3/y\n<x ff00\n& /v3/z {\"a\": 1}");
        assert_eq!(call.body, [0xff, 0]);
        assert_eq!(call.side_requests, [("/v3/z".to_owned(), "{\"a\": 1}".to_owned())]);
    }

    #[test]
    fn varying_fields_are_masked() {
        let masked = |path, json: &str| {
            let mut json = serde_json::from_str(json).expect("JSON");
            mask(path, &mut json);
            json.to_string()
        };
        let json = "{\"header\":{\"raft_term\":\"2\"},\"TTL\":\"9\",\"x\":[{\"TTL\":\"-1\"}]}";
        let expected = "{\"header\":{\"raft_term\":\"*\"},\"TTL\":\"*\",\"x\":[{\"TTL\":\"-1\"}]}";
        assert_eq!(masked("/v3/lease/timetolive", json), expected);
        let expected = json.replace("\"2\"", "\"*\"");
        assert_eq!(masked("/v3/lease/grant", json), expected);
    }
}
