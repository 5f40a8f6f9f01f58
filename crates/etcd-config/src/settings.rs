//! The given values layered over the defaults, each with its origin.

use std::collections::BTreeMap;

use figment::value::{Dict, Map, Tag, Value};
use figment::{Figment, Metadata, Profile, Provider};
use serde::de::DeserializeOwned;

use crate::diagnostic::{Diagnostic, Location};
use crate::file::config_file::ConfigFile;
use crate::flag::Flag;
use crate::flag_table;
use crate::origin::Origin;
use crate::url::Url;

/// A flag that was given.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub(crate) flag: &'static Flag,
    /// The value; `None` keeps the default, as an empty URL list does.
    pub(crate) value: Option<Value>,
    pub(crate) origin: Origin,
}

/// Which of etcd's two sets of rules applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// The rules for flags and variables, including an environment file.
    Flags,
    /// The rules for a YAML file.
    Document,
}

/// The given values layered over the defaults.
pub(crate) struct Settings {
    figment: Figment,
    /// Invariant: has an entry for exactly the flags that were given.
    origins: BTreeMap<&'static str, Origin>,
    file: Option<ConfigFile>,
    rules: Rules,
}

/// One layer of values for figment.
struct Layer(&'static str, Dict);

impl Settings {
    /// Merges the layers over the defaults. Later layers take precedence.
    pub(crate) fn new(
        layers: Vec<Vec<Assignment>>,
        file: Option<ConfigFile>,
        rules: Rules,
    ) -> Settings {
        let mut figment = Figment::from(Layer("default", defaults()));
        let mut origins = BTreeMap::new();
        for layer in layers {
            let mut values = Dict::new();
            for Assignment { flag, value, origin } in layer {
                origins.insert(flag.name, origin);
                if let Some(value) = value {
                    insert(&mut values, flag.key, value);
                }
            }
            figment = figment.merge(Layer("given", values));
        }
        Settings { figment, origins, file, rules }
    }

    /// Whether the rules for flags and variables apply, not those for a YAML file.
    pub(crate) fn has_flag_rules(&self) -> bool {
        self.rules == Rules::Flags
    }

    /// Whether the flag was given in any source.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        self.origins.contains_key(name)
    }

    /// The flags that were given.
    pub(crate) fn given(&self) -> impl Iterator<Item = &'static str> {
        self.origins.keys().copied()
    }

    /// Whether the flag's value differs from its default.
    pub(crate) fn is_changed(&self, name: &str) -> bool {
        flag_table::find(name).is_some_and(|flag| default(flag) != self.value(name))
    }

    /// Overrides the value of a flag, and keeps its origin.
    pub(crate) fn replace(&mut self, name: &str, value: impl Into<Value>) {
        let mut values = Dict::new();
        insert(&mut values, key(name), value.into());
        self.figment = self.figment.clone().merge(Layer("rule", values));
    }

    /// Deserializes the value of a flag.
    ///
    /// # Panics
    ///
    /// If the flag is not in the table, or `T` does not match its kind.
    pub(crate) fn get<T: DeserializeOwned>(&self, name: &str) -> T {
        self.figment.extract_inner(key(name)).expect("every flag has a value of its kind")
    }

    pub(crate) fn text(&self, name: &str) -> String {
        self.get(name)
    }

    pub(crate) fn texts(&self, name: &str) -> Vec<String> {
        self.get(name)
    }

    pub(crate) fn urls(&self, name: &str) -> Vec<Url> {
        self.get(name)
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.get(name)
    }

    /// Deserializes a section.
    pub(crate) fn section<T: DeserializeOwned>(&self) -> Result<T, Diagnostic> {
        self.figment
            .extract()
            .map_err(|error| Diagnostic::new(Location::Default, error.to_string(), ""))
    }

    /// Where a flag was given.
    pub(crate) fn location(&self, name: &str) -> Location {
        match (self.origins.get(name), &self.file) {
            (None, _) => Location::Default,
            (Some(Origin::CommandLine), _) => Location::Flag(name.to_owned()),
            (Some(origin @ (Origin::Line(_) | Origin::Keys(_))), Some(file)) => {
                file.location(origin)
            }
            (Some(_), _) => {
                let variable = flag_table::find(name).map(Flag::variable);
                Location::Variable(variable.unwrap_or_default())
            }
        }
    }

    /// The path of the configuration file; empty if there is none.
    pub(crate) fn file_path(&self) -> String {
        self.file.as_ref().map(|file| file.path.display().to_string()).unwrap_or_default()
    }

    /// Creates a diagnostic at the location where a flag was given.
    pub(crate) fn diagnostic(
        &self,
        name: &str,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> Diagnostic {
        Diagnostic::new(self.location(name), message, advice)
    }

    fn value(&self, name: &str) -> Value {
        self.figment.find_value(key(name)).expect("every flag has a value")
    }
}

impl Provider for Layer {
    fn metadata(&self) -> Metadata {
        Metadata::named(self.0)
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        Ok(Map::from([(Profile::Default, self.1.clone())]))
    }
}

fn key(name: &str) -> &'static str {
    flag_table::find(name).expect("the flag is in the table").key
}

fn defaults() -> Dict {
    let mut values = Dict::new();
    for flag in flag_table::flags() {
        insert(&mut values, flag.key, default(flag));
    }
    values
}

fn default(flag: &Flag) -> Value {
    let value = flag.kind.parse(flag.default).expect("every default is a valid value");
    // Only an empty list of URLs has no value of its own.
    value.unwrap_or_else(|| Value::from(Vec::<String>::new()))
}

/// Inserts at a path whose parts are joined by dots.
fn insert(dict: &mut Dict, path: &str, value: Value) {
    match path.split_once('.') {
        None => {
            dict.insert(path.to_owned(), value);
        }
        Some((head, tail)) => {
            let inner = dict
                .entry(head.to_owned())
                .or_insert_with(|| Value::Dict(Tag::Default, Dict::new()));
            if let Value::Dict(_, inner) = inner {
                insert(inner, tail, value);
            }
        }
    }
}
