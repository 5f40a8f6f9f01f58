//! Prepares two values of a key for a diff.

use serde_json::Value;

use crate::error::Error;
use crate::managers;
use crate::object::Object;

const HIDDEN: &str = "(hidden)";
const HIDDEN_AND_CHANGED: &str = "(hidden, changed)";
/// The fields of a Secret that are shown as they are.
const OPEN_FIELDS: [&str; 5] = ["apiVersion", "immutable", "kind", "metadata", "type"];

/// What one write has done to an object.
#[derive(Debug)]
pub struct Comparison {
    /// The old and the new object, or why the value cannot be decoded. They have no `managedFields`.
    sides: [Option<Result<Object, Error>>; 2],
    /// The field managers that have made the change, as far as the new object tells.
    pub managers: Vec<String>,
    /// Whether nothing has changed but the status, and who manages which field.
    pub is_status_only: bool,
    /// Whether the change came through the subresource `status`, by which controllers also write annotations.
    pub(crate) is_by_status_writers: bool,
}

/// What a diff shows of a value.
#[derive(Debug, PartialEq, Eq)]
pub enum Text {
    /// The object, without the data of a Secret.
    Yaml(String),
    /// Why the value cannot be shown. Equal texts do not mean equal values.
    Opaque(String),
}

impl Comparison {
    /// Compares the values before and after a write. `None` if neither is an object, plain or encrypted.
    pub fn new(old: Option<&[u8]>, new: Option<&[u8]>) -> Option<Comparison> {
        let mut sides = [old, new].map(|value| value.map(Object::decode));
        if sides.iter().flatten().all(|side| matches!(side, Err(Error::Malformed))) {
            return None;
        }
        let entries = match &sides {
            [None, Some(Ok(new))] => managers::of_change(None, new),
            [Some(Ok(old)), Some(Ok(new))] => managers::of_change(Some(old), new),
            _ => Vec::new(),
        };
        let is_by_status_writers =
            !entries.is_empty() && entries.iter().all(|it| it["subresource"] == "status");
        let names = entries.iter().filter_map(|entry| entry["manager"].as_str());
        let mut managers = Vec::from_iter(names.map(str::to_owned));
        managers.sort();
        managers.dedup();
        sides.iter_mut().flatten().flatten().for_each(Object::remove_managed_fields);
        let is_status_only =
            matches!(&sides, [Some(Ok(old)), Some(Ok(new))] if is_status_only(old, new));
        Some(Comparison { sides, managers, is_status_only, is_by_status_writers })
    }

    /// Whether this write has marked the object for deletion.
    pub fn starts_deletion(&self) -> bool {
        let is_marked = |object: &Object| !object.text("/metadata/deletionTimestamp").is_empty();
        matches!(&self.sides, [Some(Ok(old)), Some(Ok(new))] if !is_marked(old) && is_marked(new))
    }

    /// The old and the new text.
    pub fn into_texts(self) -> [Option<Text>; 2] {
        let [old, new] = self.sides;
        let before = old.as_ref().and_then(|old| old.as_ref().ok()).cloned();
        let text = |side: Result<Object, Error>, before: Option<&Object>| match side {
            Ok(object) => Text::Yaml(hide_secret(object, before).into_yaml()),
            Err(error) => Text::Opaque(format!("({error})")),
        };
        [old.map(|old| text(old, None)), new.map(|new| text(new, before.as_ref()))]
    }
}

fn is_status_only(old: &Object, new: &Object) -> bool {
    let names = [old, new].into_iter().filter_map(|it| it.0.as_object()).flat_map(|it| it.keys());
    names.filter(|name| *name != "status").all(|name| old.0[name] == new.0[name])
}

/// Hides the data of a Secret, and all its annotations, in which kubectl and other tools keep copies.
fn hide_secret(mut object: Object, before: Option<&Object>) -> Object {
    if object.0["apiVersion"] != "v1" || object.0["kind"] != "Secret" {
        return object;
    }
    let before = before.map_or(&Value::Null, |it| &it.0);
    let fields = object.0.as_object_mut().into_iter().flatten();
    for (name, value) in fields.filter(|(name, _)| !OPEN_FIELDS.contains(&name.as_str())) {
        hide(value, &before[name]);
    }
    if let Some(annotations) = object.0.pointer_mut("/metadata/annotations") {
        hide(annotations, &before["metadata"]["annotations"]);
    }
    object
}

fn hide(value: &mut Value, before: &Value) {
    match value {
        Value::Object(entries) => entries.iter_mut().for_each(|(name, it)| hide(it, &before[name])),
        _ if before.is_null() || value == before => *value = HIDDEN.into(),
        _ => *value = HIDDEN_AND_CHANGED.into(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;
    use crate::samples;

    #[test]
    fn a_secret_shows_only_which_entries_have_changed() {
        let [old, new] = ["b2xk", "bmV3"].map(|password| {
            let metadata = json!({"annotations": {"copy": password}, "managedFields": []});
            let data = json!({"password": password, "user": "YW5u"});
            samples::json("v1.Secret", json!({"metadata": metadata, "data": data, "#9": password}))
        });
        let texts = Comparison::new(Some(&old), Some(&new)).unwrap().into_texts();
        let [Some(Text::Yaml(old)), Some(Text::Yaml(new))] = texts else { panic!("two objects") };
        assert_eq!(
            old,
            new.replace(HIDDEN_AND_CHANGED, HIDDEN).replace(&format!("\"{HIDDEN}\""), HIDDEN)
        );
        expect![[r##"
            "#9": (hidden, changed)
            apiVersion: v1
            data:
              password: (hidden, changed)
              user: (hidden)
            kind: Secret
            metadata:
              annotations:
                copy: (hidden, changed)
        "##]]
        .assert_eq(&new);
    }

    #[test]
    fn a_change_of_the_status_alone_is_recognized() {
        let pod = |spec: u32, status: u32| {
            samples::json("v1.Pod", json!({"spec": spec, "status": status}))
        };
        let is_status_only =
            |new: Vec<u8>| Comparison::new(Some(&pod(1, 1)), Some(&new)).unwrap().is_status_only;
        assert_eq!(
            [pod(1, 2), pod(2, 2), b"k8s:enc:a:v1:k:".to_vec()].map(is_status_only),
            [true, false, false]
        );
        assert!(Comparison::new(Some(b"{}"), None).is_none());
    }
}
