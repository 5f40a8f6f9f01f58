//! The definition of one flag in the flag table.

pub(crate) mod kind;

use crate::flag::kind::Kind;

/// One flag, with everything that the command line, the environment, a file and the help need.
#[derive(Debug)]
pub(crate) struct Flag {
    /// The name without dashes.
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The default value in command line syntax.
    pub(crate) default: &'static str,
    /// The dotted path in the value tree from which the sections are deserialized.
    pub(crate) key: &'static str,
    /// The dotted path in a YAML file; `None` if YAML cannot set this flag.
    pub(crate) yaml: Option<&'static str>,
    /// The description in `--help`.
    pub(crate) help: &'static str,
}

impl Flag {
    /// A flag whose key is its name everywhere.
    pub(crate) const fn new(
        name: &'static str,
        kind: Kind,
        default: &'static str,
        help: &'static str,
    ) -> Flag {
        Flag { name, kind, default, key: name, yaml: Some(name), help }
    }

    /// Sets the flag's path in a YAML file.
    pub(crate) const fn in_yaml(self, path: &'static str) -> Flag {
        Flag { yaml: Some(path), ..self }
    }

    /// Sets the flag's path both in a YAML file and in the value tree.
    pub(crate) const fn nested(self, path: &'static str) -> Flag {
        Flag { key: path, yaml: Some(path), ..self }
    }

    /// Marks the flag as unavailable in a YAML file.
    pub(crate) const fn not_in_yaml(self) -> Flag {
        Flag { yaml: None, ..self }
    }

    /// The environment variable of this flag.
    pub(crate) fn variable(&self) -> String {
        format!("ETCD_{}", self.name.to_ascii_uppercase().replace('-', "_"))
    }

    /// Whether `key` is the next segment of this flag's YAML path after `outer` (empty, or ending
    /// in a dot). The comparison is case-sensitive.
    pub(crate) fn matches_exactly(&self, outer: &str, key: &str) -> bool {
        let rest = self.yaml.and_then(|path| path.strip_prefix(outer));
        rest.is_some_and(|rest| rest.split('.').next() == Some(key))
    }
}
