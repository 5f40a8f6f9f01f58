//! Parses the route tables of `deploy/manual/security.md` and checks that they match the served routes.

use prost_reflect::DescriptorPool;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const SECURITY_DOC: &str = include_str!("../../../deploy/manual/security.md");

/// Each listener is identified by its heading in the document.
pub(crate) const CLIENTS: &str = "## The client listeners";
pub(crate) const METRICS: &str = "## The metrics listeners";
pub(crate) const PEERS: &str = "## The peer listeners";

/// An HTTP path or gRPC method that a listener serves.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) listener: &'static str,
    /// The HTTP path; `/service/method` for gRPC.
    pub(crate) path: String,
    /// The `who` column, which only client RPCs have.
    pub(crate) allowed_callers: Option<&'static str>,
}

/// Returns the routes in the document's tables.
pub(crate) fn routes() -> Vec<Route> {
    let mut routes = Vec::new();
    let (mut listener, mut service) = (None, "");
    for line in SECURITY_DOC.lines() {
        if line.starts_with("## ") {
            listener = [CLIENTS, METRICS, PEERS].into_iter().find(|heading| *heading == line);
        }
        let Some(listener) = listener.filter(|_| line.starts_with("| ")) else { continue };
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let mut add =
            |path: String, allowed_callers| routes.push(Route { listener, path, allowed_callers });
        match code_spans(cells[1])[..] {
            [path, ref more @ ..] if path.starts_with('/') => {
                [&[path], more].concat().into_iter().for_each(|path| add(path.to_owned(), None));
            }
            // Peer RPCs share a cell with their service.
            [service, ref calls @ ..] if !calls.is_empty() => {
                calls.iter().for_each(|call| add(format!("/{service}/{call}"), None));
            }
            // Client RPCs have their own column, and their service may be named in an earlier row.
            ref named => {
                service = named.first().copied().unwrap_or(service);
                for call in code_spans(cells[2]) {
                    add(format!("/{service}/{call}"), Some(cells[3]));
                }
            }
        }
    }
    routes
}

/// Returns the parts of a cell that are in backticks.
fn code_spans(cell: &'static str) -> Vec<&'static str> {
    cell.split('`').skip(1).step_by(2).collect()
}

/// Every call that the .proto files declare, and every path that the gateway and raft serve.
fn declared() -> BTreeSet<String> {
    let pool = DescriptorPool::decode(etcd_proto::DESCRIPTORS).expect("good descriptors");
    let methods = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    let calls =
        methods.map(|method| format!("/{}/{}", method.parent_service().full_name(), method.name()));
    let mut declared: BTreeSet<String> = calls.collect();
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/etcd-gateway/src");
    let mut pending = vec![sources];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(path).expect("the gateway's sources");
            pending.extend(entries.map(|entry| entry.expect("an entry").path()));
            continue;
        }
        let text = fs::read_to_string(path).expect("text");
        let routes = text.split(".route(").skip(1);
        let paths = routes.map(|route| route.split('"').nth(1).expect("a path"));
        declared.extend(paths.map(str::to_owned));
    }
    let framing = include_str!("../../../crates/etcd-peer-protocol/src/framing.rs");
    let http2 = include_str!("../../../crates/etcd-transport/src/upgrade.rs");
    let upgrades = [framing, http2].into_iter().flat_map(|it| it.split("Upgrade { path:").skip(1));
    declared.extend(upgrades.filter_map(|rest| rest.split('"').nth(1)).map(str::to_owned));
    declared
}

#[test]
fn the_security_doc_lists_every_route() {
    let declared = declared();
    assert!(declared.len() > 80, "the sources are read: {declared:?}");
    let named: BTreeSet<String> = routes().into_iter().map(|route| route.path).collect();
    let missing: Vec<_> = declared.difference(&named).collect();
    assert!(missing.is_empty(), "security.md does not say who may call {missing:?}");
    let stale: Vec<_> = named.difference(&declared).collect();
    assert!(stale.is_empty(), "security.md lists routes that are not served: {stale:?}");
}
