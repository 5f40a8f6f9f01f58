//! Kubernetes' resources: what kubectl calls them, and where their objects are stored.

use std::sync::LazyLock;

use crate::object::Object;

/// The extension APIs keep their types in other Go modules, and store them as JSON below their group.
const EXTENSIONS: &str =
    "CustomResourceDefinition customresourcedefinitions Cluster apiextensions.k8s.io
APIService apiservices Cluster apiregistration.k8s.io";

/// The resources whose directory is not their plural.
const DIRECTORIES: &[(&str, &str)] = &[
    ("apiservices", "apiregistration.k8s.io/apiservices"),
    ("customresourcedefinitions", "apiextensions.k8s.io/customresourcedefinitions"),
    ("endpoints", "services/endpoints"),
    ("ingresses", "ingress"),
    ("nodes", "minions"),
    ("replicationcontrollers", "controllers"),
    ("services", "services/specs"),
];

const SHORT_NAMES: &[(&str, &str)] = &[
    ("certificatesigningrequests", "csr"),
    ("configmaps", "cm"),
    ("cronjobs", "cj"),
    ("customresourcedefinitions", "crd"),
    ("customresourcedefinitions", "crds"),
    ("daemonsets", "ds"),
    ("deployments", "deploy"),
    ("endpoints", "ep"),
    ("events", "ev"),
    ("horizontalpodautoscalers", "hpa"),
    ("ingresses", "ing"),
    ("ipaddresses", "ip"),
    ("limitranges", "limits"),
    ("namespaces", "ns"),
    ("networkpolicies", "netpol"),
    ("nodes", "no"),
    ("persistentvolumeclaims", "pvc"),
    ("persistentvolumes", "pv"),
    ("poddisruptionbudgets", "pdb"),
    ("pods", "po"),
    ("priorityclasses", "pc"),
    ("replicasets", "rs"),
    ("replicationcontrollers", "rc"),
    ("resourcequotas", "quota"),
    ("serviceaccounts", "sa"),
    ("services", "svc"),
    ("statefulsets", "sts"),
    ("storageclasses", "sc"),
    ("volumeattributesclasses", "vac"),
];

/// A resource that several groups serve has an entry for each.
pub(crate) static BUILT_IN: LazyLock<Vec<Resource>> = LazyLock::new(|| {
    let generated = include_str!("gen/resources.txt").lines().filter(|it| !it.starts_with('#'));
    generated.chain(EXTENSIONS.lines()).map(Resource::of_line).collect()
});

/// A kind of object.
#[derive(Debug, Clone)]
pub struct Resource {
    pub(crate) kind: String,
    plural: String,
    /// Empty for the core group.
    group: String,
    /// The singular and the short names.
    other_names: Vec<String>,
    /// Whether its objects are in namespaces.
    pub is_namespaced: bool,
    /// The part of its keys between the API server's prefix and the namespace or name, without the outer slashes.
    pub directory: String,
}

impl Resource {
    /// The built-in resource that kubectl would take this word for.
    pub fn built_in(word: &str) -> Option<&'static Resource> {
        BUILT_IN.iter().find(|resource| resource.is_named(word))
    }

    /// The resource of the custom resource definitions.
    pub fn definitions() -> &'static Resource {
        Resource::built_in("crd").expect("it is one of the extensions")
    }

    /// The resource of the namespaces.
    pub fn namespaces() -> &'static Resource {
        Resource::built_in("ns").expect("it is in the table")
    }

    /// The resource that a stored definition adds; `None` if the value cannot be decoded.
    pub fn defined_by(value: &[u8]) -> Option<Resource> {
        let definition = Object::decode(value).ok()?;
        let plural = definition.text("/spec/names/plural").to_owned();
        let group = definition.text("/spec/group").to_owned();
        let short_names =
            definition.items("/spec/names/shortNames").iter().filter_map(|it| it.as_str());
        let other_names = short_names.chain([definition.text("/spec/names/singular")]);
        Some(Resource {
            kind: definition.text("/spec/names/kind").to_owned(),
            other_names: other_names.map(str::to_owned).collect(),
            is_namespaced: definition.text("/spec/scope") != "Cluster",
            directory: format!("{group}/{plural}"),
            plural,
            group,
        })
    }

    /// Whether a word is its kind, plural, singular or short name, perhaps followed by a version and its group.
    pub fn is_named(&self, word: &str) -> bool {
        let word = word.to_ascii_lowercase();
        let (name, group) = word.split_once('.').unwrap_or((&word, &self.group));
        let after_version = group.split_once('.').filter(|(first, _)| is_version(first));
        let is_group = group == self.group || after_version.is_some_and(|(_, it)| it == self.group);
        let mut names = [&self.kind, &self.plural].into_iter().chain(&self.other_names);
        is_group && !name.is_empty() && names.any(|known| known.eq_ignore_ascii_case(name))
    }

    /// A name that no other resource has, such as `widgets.example.com`.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.plural, self.group).trim_end_matches('.').to_owned()
    }

    /// The key of an object. With an empty name, it is the prefix of the keys in that namespace, or without one in all.
    pub fn key(&self, prefix: &str, namespace: Option<&str>, name: &str) -> String {
        match namespace.filter(|_| self.is_namespaced) {
            Some(namespace) => format!("{prefix}/{}/{namespace}/{name}", self.directory),
            None => format!("{prefix}/{}/{name}", self.directory),
        }
    }

    /// Reads a line of the table: the kind, the plural, the scope and the group.
    fn of_line(line: &str) -> Resource {
        let mut words = line.split(' ');
        let [kind, plural, scope, group] =
            std::array::from_fn(|_| words.next().unwrap_or_default());
        let listed = |table: &'static [(&str, &'static str)]| {
            table.iter().filter(move |(of, _)| *of == plural).map(|(_, name)| *name)
        };
        Resource {
            kind: kind.to_owned(),
            plural: plural.to_owned(),
            group: group.to_owned(),
            other_names: listed(SHORT_NAMES).map(str::to_owned).collect(),
            is_namespaced: scope == "Namespaced",
            directory: listed(DIRECTORIES).next().unwrap_or(plural).to_owned(),
        }
    }
}

fn is_version(word: &str) -> bool {
    matches!(word.as_bytes(), [b'v', b'0'..=b'9', ..])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::samples;

    #[test]
    fn kubectls_names_give_the_keys() {
        let key = |word| Resource::built_in(word).map(|it| it.key("/r", Some("prod"), "a"));
        for word in
            ["deploy", "Deployment", "deployments", "deployment.apps", "deployments.v1.apps"]
        {
            assert_eq!(key(word).unwrap(), "/r/deployments/prod/a");
        }
        assert_eq!(key("no").unwrap(), "/r/minions/a");
        assert_eq!(key("svc").unwrap(), "/r/services/specs/prod/a");
        assert_eq!(key("events.events.k8s.io").unwrap(), "/r/events/prod/a");
        assert_eq!(["", "dep", "services.serving.knative.dev"].map(key), [None, None, None]);
    }

    #[test]
    fn each_listed_name_belongs_to_a_resource() {
        for (plural, _) in SHORT_NAMES.iter().chain(DIRECTORIES) {
            assert!(Resource::built_in(plural).is_some(), "{plural}");
        }
    }

    #[test]
    fn a_definition_gives_names_and_keys() {
        let names = json!({"kind": "Widget", "plural": "widgets", "shortNames": ["wd"]});
        let spec = json!({"group": "example.com", "scope": "Cluster", "names": names});
        let value = samples::json(
            "apiextensions.k8s.io/v1.CustomResourceDefinition",
            json!({"spec": spec}),
        );
        let resource = Resource::defined_by(&value).unwrap();
        assert!(["wd", "widget", "widgets.example.com"].iter().all(|it| resource.is_named(it)));
        assert!(!resource.is_named("widgets.com"));
        assert_eq!(resource.key("/r", Some("prod"), "a"), "/r/example.com/widgets/a");
    }
}
