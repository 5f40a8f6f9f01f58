//! Decodes the v2 store, which is in every `.snap` file and holds the membership up to etcd 3.5.

use std::collections::BTreeMap;

use etcd_membership::{Member, MemberId, Members};
use serde::Deserialize;

/// The prefix of the keys that clients of the v2 API have written.
const USER_KEYS: &str = "/1/";

/// The members and the cluster version in a v2 store.
#[derive(Debug, Default)]
pub(crate) struct V2Store {
    pub(crate) members: Members,
    pub(crate) version: Option<String>,
    /// A key that a user of the v2 API has put, if there is any.
    pub(crate) user_key: Option<String>,
}

#[derive(Deserialize)]
struct Store {
    #[serde(rename = "Root")]
    root: Node,
}

#[derive(Deserialize)]
struct Node {
    #[serde(rename = "Path")]
    path: String,
    #[serde(rename = "Value", default)]
    value: String,
    /// `None` for a value, an object for a directory.
    #[serde(rename = "Children", default)]
    children: Option<BTreeMap<String, Node>>,
}

/// The value of a member's `raftAttributes`.
#[derive(Deserialize)]
struct RaftAttributes {
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(rename = "isLearner", default)]
    is_learner: bool,
}

/// The value of a member's `attributes`.
#[derive(Deserialize, Default)]
pub(crate) struct Attributes {
    #[serde(default)]
    pub(crate) name: String,
    #[serde(rename = "clientURLs")]
    pub(crate) client_urls: Option<Vec<String>>,
}

impl V2Store {
    /// Reads the JSON of a `.snap` file. The error says what is wrong with it.
    pub(crate) fn decode(json: &[u8]) -> Result<V2Store, String> {
        let store: Store = serde_json::from_slice(json).map_err(|error| error.to_string())?;
        let mut values = BTreeMap::new();
        flatten(store.root, &mut values);
        let mut members: BTreeMap<MemberId, Member> = BTreeMap::new();
        let mut removed = Vec::new();
        let mut found = V2Store::default();
        for (path, value) in &values {
            match split(path)[..] {
                ["0", "members", id, kind] => {
                    let id: MemberId = id.parse().map_err(|error| format!("{path}: {error}"))?;
                    let member = members.entry(id);
                    let member = member.or_insert_with(|| Member::unstarted(id, Vec::new()));
                    set_attributes(member, kind, value)
                        .map_err(|error| format!("{path}: {error}"))?;
                }
                ["0", "removed_members", id] => removed.push(id),
                ["0", "version"] => found.version = Some(value.clone()),
                _ if path.starts_with(USER_KEYS) => found.user_key = Some(path.clone()),
                _ => {}
            }
        }
        let records = members.values().map(Member::encode);
        found.members =
            Members::from_records(records, removed).map_err(|error| error.to_string())?;
        Ok(found)
    }
}

/// The parts of a path.
pub(crate) fn split(path: &str) -> Vec<&str> {
    path.split('/').skip(1).collect()
}

fn flatten(node: Node, values: &mut BTreeMap<String, String>) {
    match node.children {
        Some(children) => children.into_values().for_each(|child| flatten(child, values)),
        None => {
            values.insert(node.path, node.value);
        }
    }
}

fn set_attributes(member: &mut Member, kind: &str, value: &str) -> Result<(), serde_json::Error> {
    match kind {
        "raftAttributes" => {
            let attributes: RaftAttributes = serde_json::from_str(value)?;
            member.peer_urls = attributes.peer_urls.unwrap_or_default();
            member.is_learner = attributes.is_learner;
        }
        "attributes" => {
            let attributes: Attributes = serde_json::from_str(value)?;
            member.name = attributes.name;
            member.client_urls = attributes.client_urls.unwrap_or_default();
        }
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(path: &str, value: &str) -> String {
        let value = serde_json::to_string(value).expect("text is JSON");
        format!(
            r#"{{"Path":"{path}","CreatedIndex":1,"ModifiedIndex":1,"ExpireTime":"0001-01-01T00:00:00Z","Value":{value},"Children":null}}"#
        )
    }

    fn directory(path: &str, children: &[(&str, String)]) -> String {
        let children: Vec<_> =
            children.iter().map(|(name, node)| format!("\"{name}\":{node}")).collect();
        format!(r#"{{"Path":"{path}","Value":"","Children":{{{}}}}}"#, children.join(","))
    }

    fn store(nodes: &[(&str, String)]) -> String {
        format!(
            r#"{{"Root":{},"WatcherHub":{{}},"CurrentIndex":7,"CurrentVersion":2}}"#,
            directory("/", nodes)
        )
    }

    #[test]
    fn members_and_version_are_read() {
        let peer = value("/0/members/a/raftAttributes", r#"{"peerURLs":["http://a:1"]}"#);
        let client = r#"{"name":"m1","clientURLs":["http://a:2"]}"#;
        let client = value("/0/members/a/attributes", client);
        let learner = r#"{"peerURLs":["http://b:1"],"isLearner":true}"#;
        let learner = value("/0/members/b/raftAttributes", learner);
        let members = directory(
            "/0/members",
            &[
                (
                    "a",
                    directory("/0/members/a", &[("raftAttributes", peer), ("attributes", client)]),
                ),
                ("b", directory("/0/members/b", &[("raftAttributes", learner)])),
            ],
        );
        let removed = directory("/0/removed_members", &[("c", value("/0/removed_members/c", ""))]);
        let version = value("/0/version", "3.5.0");
        let cluster = [("members", members), ("removed_members", removed), ("version", version)];
        let json = store(&[("0", directory("/0", &cluster)), ("1", directory("/1", &[]))]);
        let found = V2Store::decode(json.as_bytes()).expect("a store");
        assert_eq!((found.version.as_deref(), found.user_key), (Some("3.5.0"), None));
        assert_eq!(found.members.removed().collect::<Vec<_>>(), [MemberId(12)]);
        let first = found.members.get(MemberId(10)).expect("it exists");
        assert_eq!(
            first.encode(),
            br#"{"id":10,"peerURLs":["http://a:1"],"name":"m1","clientURLs":["http://a:2"]}"#
        );
        assert!(found.members.get(MemberId(11)).is_some_and(|member| member.is_learner));
    }

    #[test]
    fn keys_of_the_v2_api_are_noticed() {
        let json = store(&[("1", directory("/1", &[("k", value("/1/k", "v"))]))]);
        let found = V2Store::decode(json.as_bytes()).expect("a store");
        assert_eq!(found.user_key.as_deref(), Some("/1/k"));
    }

    #[test]
    fn an_invalid_store_is_rejected() {
        for wrong in ["", "{}", r#"{"Root":{"Path":7}}"#] {
            assert!(V2Store::decode(wrong.as_bytes()).is_err(), "{wrong:?}");
        }
    }
}
