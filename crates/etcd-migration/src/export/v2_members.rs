//! Encodes members as the v2 store of a `.snap` file.

use etcd_membership::{Member, Members};
use serde_json::{Map, Value, json};

/// The expiry time of a node that never expires.
const NEVER: &str = "0001-01-01T00:00:00Z";
/// The version of the store's format.
const STORE_VERSION: u64 = 2;

/// The JSON of a store that holds these members and this cluster version.
pub(crate) fn encode(members: &Members, version: Option<String>) -> Vec<u8> {
    let mut directories = Map::new();
    for (index, member) in (1..).zip(members.iter()) {
        let path = format!("/0/members/{}", member.id);
        let attributes = leaf(&format!("{path}/raftAttributes"), index, raft_attributes(member));
        let mut children = json!({ "raftAttributes": attributes });
        if !member.client_urls.is_empty() {
            let published = json!({ "name": member.name, "clientURLs": member.client_urls });
            children["attributes"] =
                leaf(&format!("{path}/attributes"), index, published.to_string());
        }
        directories.insert(member.id.to_string(), directory(&path, index, children));
    }
    let mut cluster = json!({ "members": directory("/0/members", 1, directories.into()) });
    if members.removed().len() > 0 {
        let path = "/0/removed_members";
        let removed = members
            .removed()
            .map(|id| (id.to_string(), leaf(&format!("{path}/{id}"), 1, String::new())));
        cluster["removed_members"] = directory(path, 1, removed.collect());
    }
    if let Some(version) = version {
        cluster["version"] = leaf("/0/version", 1, version);
    }
    let cluster = directory("/0", 0, cluster);
    let root = directory("/", 0, json!({ "0": cluster, "1": directory("/1", 0, json!({})) }));
    let store = json!({
        "Root": root,
        "CurrentIndex": members.len(),
        "CurrentVersion": STORE_VERSION,
    });
    store.to_string().into_bytes()
}

fn raft_attributes(member: &Member) -> String {
    let mut attributes = json!({ "peerURLs": member.peer_urls });
    if member.is_learner {
        attributes["isLearner"] = true.into();
    }
    attributes.to_string()
}

fn directory(path: &str, index: u64, children: Value) -> Value {
    node(path, index, String::new(), children)
}

fn leaf(path: &str, index: u64, value: String) -> Value {
    node(path, index, value, Value::Null)
}

fn node(path: &str, index: u64, value: String, children: Value) -> Value {
    json!({
        "Path": path,
        "CreatedIndex": index,
        "ModifiedIndex": index,
        "ExpireTime": NEVER,
        "Value": value,
        "Children": children,
    })
}

#[cfg(test)]
mod tests {
    use etcd_membership::MemberId;

    use super::*;
    use crate::import::v2_store::V2Store;

    #[test]
    fn the_members_are_read_back() {
        let members = [(10, false), (11, true)].map(|(id, is_learner)| {
            let urls = vec![format!("http://{id}:1"), format!("http://{id}:2")];
            Member { is_learner, ..Member::unstarted(MemberId(id), urls) }.encode()
        });
        let members = Members::from_records(members, ["c"]).expect("two members");
        let store = V2Store::decode(&encode(&members, Some("3.4.0".to_owned()))).expect("a store");
        assert_eq!((store.version.as_deref(), store.user_key), (Some("3.4.0"), None));
        assert!(store.members.is_removed(MemberId(12)));
        let records = |members: &Members| members.iter().map(Member::encode).collect::<Vec<_>>();
        assert_eq!(records(&store.members), records(&members));
    }
}
