//! Finds out from `managedFields` which field manager has made a change.

use serde_json::Value;

use crate::object::Object;

const ENTRIES: &str = "/metadata/managedFields";

/// The entries of `new` by whose managers it differs from `old`.
///
/// A write renews the time in the entry of its manager. That time has whole seconds, and the entry of a scale has
/// none. So if no entry has a new time, those count that own a changed field.
pub(crate) fn of_change<'o>(old: Option<&Object>, new: &'o Object) -> Vec<&'o Value> {
    let entries = new.items(ENTRIES).iter();
    let Some(old) = old else { return entries.collect() };
    let is_same_write = |one: &Value, other: &Value| {
        ["manager", "operation", "subresource", "time"].iter().all(|name| one[name] == other[name])
    };
    let is_renewed = |entry: &&Value| !old.items(ENTRIES).iter().any(|it| is_same_write(it, entry));
    let renewed = Vec::from_iter(entries.clone().filter(is_renewed));
    if !renewed.is_empty() {
        return renewed;
    }
    entries.filter(|entry| owns_change(&entry["fieldsV1"], &old.0, &new.0)).collect()
}

/// Whether a set of fields has one that differs. In a set, `f:` names a field, and `k:` an item by its keys.
fn owns_change(set: &Value, old: &Value, new: &Value) -> bool {
    let Some(members) = set.as_object().filter(|_| old != new) else { return false };
    if members.is_empty() {
        return true;
    }
    members.iter().any(|(member, subset)| match member.split_once(':') {
        Some(("f", name)) => owns_change(subset, &old[name], &new[name]),
        Some(("k", keys)) => {
            let keys = serde_json::from_str(keys).unwrap_or_default();
            owns_change(subset, item(old, &keys), item(new, &keys))
        }
        Some(("v", value)) => {
            let value: Value = serde_json::from_str(value).unwrap_or_default();
            let has = |list: &Value| list.as_array().is_some_and(|items| items.contains(&value));
            has(old) != has(new)
        }
        _ => false,
    })
}

fn item<'v>(list: &'v Value, keys: &serde_json::Map<String, Value>) -> &'v Value {
    let has_keys = |item: &&Value| keys.iter().all(|(name, value)| item[name] == *value);
    list.as_array().into_iter().flatten().find(has_keys).unwrap_or(&Value::Null)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `helm` owns the image, and `scaler` the replicas.
    fn deployment(image: &str, replicas: u32, helm_time: &str) -> Object {
        let images =
            json!({"f:spec": {"f:containers": {r#"k:{"name":"c"}"#: {".": {}, "f:image": {}}}}});
        Object(json!({
            "metadata": {"managedFields": [
                {"manager": "helm", "time": helm_time, "fieldsV1": images},
                {"manager": "scaler", "fieldsV1": {"f:spec": {"f:replicas": {}}}},
            ]},
            "spec": {"replicas": replicas, "containers": [{"name": "c", "image": image}]},
        }))
    }

    #[test]
    fn the_manager_is_found_by_its_time_or_else_by_its_fields() {
        let old = deployment("a", 1, "03:00");
        let cases = [
            (deployment("a", 1, "03:01"), &["helm"][..]),
            (deployment("b", 1, "03:00"), &["helm"]),
            (deployment("a", 2, "03:00"), &["scaler"]),
            (old.clone(), &[]),
        ];
        for (new, expected) in cases {
            let found = of_change(Some(&old), &new);
            assert_eq!(
                Vec::from_iter(found.iter().map(|it| it["manager"].as_str().unwrap())),
                expected
            );
        }
    }
}
