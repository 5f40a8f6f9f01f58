//! The objects that a command line names, as kubectl would read it.

use bytes::Bytes;
use etcd_cli::{Failure, Flag, Kind, ParsedArgs, quote};
use etcd_console::Result;
use etcd_console::arguments::conflict;
use etcd_kube::{Place, Resource};

use crate::past::keys::Keys;
use crate::past::reader::Values;

pub(super) const ALL_NAMESPACES: Flag =
    Flag::new("all-namespaces", Kind::Bool, "false", "the objects of all namespaces")
        .shorthand('A');
pub(super) const NAMESPACE: Flag = Flag::new(
    "namespace",
    Kind::Text,
    "",
    "the namespace; with a TYPE, the default is \"default\"",
)
.shorthand('n');
pub(super) const PREFIX: Flag =
    Flag::new("etcd-prefix", Kind::Text, "/registry", "kube-apiserver's flag of this name");

pub(super) struct Selection {
    /// Without a slash at its end.
    pub(super) prefix: String,
    /// The word for the resource; `None` selects all resources.
    pub(super) word: Option<String>,
    /// `None` while the word is that of no built-in resource, until [`Selection::define`] has found it.
    pub(super) resource: Option<Resource>,
    /// `None` selects all namespaces.
    pub(super) namespace: Option<String>,
    pub(super) name: Option<String>,
}

impl Selection {
    /// Reads `[TYPE[/NAME] | TYPE NAME]` and the flags of this module.
    pub(super) fn of(args: &ParsedArgs) -> Result<Selection> {
        args.check_once(&["namespace", "etcd-prefix"])?;
        let parts = Vec::from_iter(args.arguments.iter().flat_map(|it| it.split('/')));
        if parts.len() > 2 || parts.contains(&"") {
            return Err(Failure::bad_arguments(
                "name a type such as `deploy`, or one object such as `deploy/web`",
            ));
        }
        let [word, name] = [0, 1].map(|at| parts.get(at).map(|it| (*it).to_owned()));
        let given = args.is_set("namespace").then(|| args.text("namespace"));
        if given.as_ref().is_some_and(|it| it.is_empty() || it.contains('/')) {
            return Err(Failure::bad_arguments("--namespace must be the name of a namespace"));
        }
        let namespace = match (given, args.is_true("all-namespaces")) {
            (Some(_), true) => return Err(conflict("namespace", "all-namespaces")),
            (None, true) if name.is_some() => {
                return Err(Failure::bad_arguments(
                    "a name needs one namespace: give -n in place of -A",
                ));
            }
            (None, false) if word.is_some() => Some("default".to_owned()),
            (given, _) => given,
        };
        // kube-apiserver adds the first slash if it is missing.
        let prefix = format!("/{}", args.text("etcd-prefix").trim_matches('/'));
        let prefix = prefix.trim_end_matches('/').to_owned();
        let resource = word.as_deref().and_then(Resource::built_in).cloned();
        Ok(Selection { prefix, word, resource, namespace, name })
    }

    /// Whether the resource must be sought among the custom resource definitions.
    pub(super) fn needs_definitions(&self) -> bool {
        self.word.is_some() && self.resource.is_none()
    }

    /// The keys to read next: those of the definitions if they are needed, and else a range with all selected objects.
    pub(super) fn keys(&self) -> Keys {
        let Selection { prefix, namespace, .. } = self;
        let start = match (&self.resource, &self.name) {
            _ if self.needs_definitions() => Resource::definitions().key(prefix, None, ""),
            (Some(resource), Some(name)) => {
                return Keys::range(
                    resource.key(prefix, namespace.as_deref(), name).into(),
                    Bytes::new(),
                );
            }
            (Some(resource), None) => resource.key(prefix, namespace.as_deref(), ""),
            (None, _) => format!("{prefix}/"),
        };
        Keys::with_prefix(start.as_bytes())
    }

    /// Finds the resource among stored definitions.
    pub(super) fn define(&mut self, definitions: &Values) -> Result {
        let word = self.word.as_deref().unwrap_or_default();
        let resources = definitions.values().filter_map(|kv| Resource::defined_by(&kv.value));
        let mut found = Vec::from_iter(resources.filter(|resource| resource.is_named(word)));
        if found.len() > 1 {
            let names = Vec::from_iter(found.iter().map(|it| quote(it.full_name()))).join(" or ");
            return Err(Failure::bad_arguments(format!(
                "{} is ambiguous: write {names}",
                quote(word)
            )));
        }
        let unknown = || {
            Failure::error(format!(
                "{} is no built-in type, and none of the {} definitions below {} has that name",
                quote(word),
                definitions.len(),
                quote(&self.prefix)
            ))
        };
        self.resource = Some(found.pop().ok_or_else(unknown)?);
        Ok(())
    }

    /// The place of a key of [`Selection::keys`], if that is a selected object. Events and Leases must be named.
    pub(super) fn place<'k>(&self, key: &'k [u8]) -> Option<Place<'k>> {
        let place = Place::below(&self.prefix, key)?;
        let is_in_namespace = self.namespace.as_ref().is_none_or(|it| place.belongs_to(it));
        (self.word.is_some() || is_in_namespace && !place.is_routine()).then_some(place)
    }
}
