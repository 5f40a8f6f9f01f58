//! What a key says about its object. That is all that is known of an encrypted or a deleted one.

use std::fmt;

use etcd_input::printable;

use crate::resource::{BUILT_IN, Resource};

/// The parts of a key of the form `PREFIX/DIRECTORY[/NAMESPACE]/NAME`.
#[derive(Debug, Clone, Copy)]
pub struct Place<'k> {
    /// The API server's `--etcd-prefix`, without a slash at its end.
    pub prefix: &'k str,
    /// As in [`Resource::directory`].
    pub directory: &'k str,
    /// `None` for an object of the whole cluster.
    pub namespace: Option<&'k str>,
    /// The object's name.
    pub name: &'k str,
    /// `None` for a custom resource.
    built_in: Option<&'static Resource>,
}

impl<'k> Place<'k> {
    /// Reads a key whose prefix is unknown. It takes the shortest prefix that fits, and the empty one last.
    pub fn guess(key: &'k [u8]) -> Option<Place<'k>> {
        let text = str::from_utf8(key).ok()?;
        let prefixes =
            text.match_indices('/').map(|(at, _)| &text[..at]).filter(|it| !it.is_empty());
        prefixes.chain([""]).find_map(|prefix| Place::below(prefix, key))
    }

    /// Reads a key whose prefix is known. `None` if it is not the key of an object.
    pub fn below(prefix: &str, key: &'k [u8]) -> Option<Place<'k>> {
        let (start, rest) = str::from_utf8(key).ok()?.split_at_checked(prefix.len())?;
        let rest = rest.strip_prefix('/').filter(|_| start == prefix)?;
        let is_inside =
            |directory: &str| rest.strip_prefix(directory).is_some_and(|it| it.starts_with('/'));
        let built_in = BUILT_IN.iter().find(|resource| is_inside(&resource.directory));
        let directory_len = match built_in {
            Some(resource) => resource.directory.len(),
            None => {
                // The group of a custom resource must have a dot.
                let (group, rest) =
                    rest.split_once('/').filter(|(group, _)| group.contains('.'))?;
                group.len() + 1 + rest.find('/')?
            }
        };
        let (namespace, name) = match rest[directory_len + 1..].split_once('/') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (None, &rest[directory_len + 1..]),
        };
        let has_right_scope = built_in.is_none_or(|it| it.is_namespaced == namespace.is_some());
        let place =
            Place { prefix: start, directory: &rest[..directory_len], namespace, name, built_in };
        (has_right_scope && !name.is_empty() && !name.contains('/')).then_some(place)
    }

    /// Whether the object has this built-in kind, such as `Pod`.
    pub(crate) fn is(&self, kind: &str) -> bool {
        self.built_in.is_some_and(|resource| resource.kind == kind)
    }

    /// Whether it is a namespace, or in that namespace.
    pub fn belongs_to(&self, namespace: &str) -> bool {
        self.namespace == Some(namespace) || self.is("Namespace") && self.name == namespace
    }

    /// Whether it is a namespace or a custom resource definition, whose deletion deletes the objects in it.
    pub fn is_container(&self) -> bool {
        self.is("Namespace") || self.is("CustomResourceDefinition")
    }

    /// Whether the deletion of this object may delete or release the other one, other than an Event or a Lease.
    pub fn may_take_along(&self, other: &Place) -> bool {
        let namespace = if self.is("Namespace") { Some(self.name) } else { self.namespace };
        let is_near = namespace.zip(other.namespace).is_none_or(|(one, other)| one == other);
        is_near && (!other.is_routine() || other.directory == self.directory)
    }

    /// Whether it is an Event or a Lease, which a cluster writes all the time.
    pub fn is_routine(&self) -> bool {
        self.is("Event") || self.is("Lease")
    }

    /// The arguments by which kubectl finds the object, such as `deployment/web -n prod`.
    pub fn arguments(&self) -> Vec<String> {
        let resource = match self.built_in {
            Some(resource) => resource.kind.to_lowercase(),
            None => Vec::from_iter(self.directory.rsplit('/')).join("."),
        };
        let namespace = self.namespace.into_iter().flat_map(|it| ["-n".to_owned(), it.to_owned()]);
        [format!("{resource}/{}", self.name)].into_iter().chain(namespace).collect()
    }
}

/// Its arguments, as printable text.
impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        printable(&self.arguments().join(" ")).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_give_kubectls_names() {
        let cases = [
            ("/registry/minions/n1", Some("node/n1")),
            ("/registry/services/specs/prod/web", Some("service/web -n prod")),
            ("/registry/secrets/namespaces/a", Some("secret/a -n namespaces")),
            ("/registry/example.com/pods/prod/a", Some("pods.example.com/a -n prod")),
            ("/registry/example.com/widgets/a", Some("widgets.example.com/a")),
            ("/registry/ranges/serviceips", None),
            ("/registry/masterleases/10.0.0.1", None),
            ("/registry/pods/a", None),
            ("/registry/pods/a/b/c", None),
            ("/registry2/pods/prod/a", None),
        ];
        for (key, name) in cases {
            let place = Place::below("/registry", key.as_bytes());
            assert_eq!(place.map(|it| it.to_string()).as_deref(), name, "{key}");
        }
    }

    #[test]
    fn the_prefix_is_guessed() {
        let cases = [
            ("/registry/example.com/secrets/prod/a", "/registry"),
            ("/kubernetes.io/secrets/prod/a", "/kubernetes.io"),
            ("/tenants/a/services/specs/prod/web", "/tenants/a"),
            ("/secrets/prod/a", ""),
        ];
        for (key, prefix) in cases {
            assert_eq!(Place::guess(key.as_bytes()).unwrap().prefix, prefix);
        }
        assert!(Place::guess(b"/config/db/url").is_none());
    }
}
