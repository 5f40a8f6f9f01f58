//! Parses Kubernetes resources from multi-document YAML.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// Resources in file order.
#[derive(Default)]
pub(crate) struct Documents {
    all: Vec<Value>,
}

impl Documents {
    /// Parses multi-document YAML. Each document must have a kind and a name.
    pub(crate) fn parse(text: &str) -> Result<Documents> {
        let mut all = Vec::new();
        for document in serde_saphyr::iter_from_str::<Value>(text) {
            let document = document?;
            if kind(&document).is_empty() || name(&document).is_empty() {
                bail!("a document has no kind or no name: {document}");
            }
            all.push(document);
        }
        if all.is_empty() {
            bail!("there are no documents");
        }
        Ok(Documents { all })
    }

    pub(crate) fn read(file: &Path) -> Result<Documents> {
        let text = fs::read_to_string(file);
        let text = text.with_context(|| format!("reading {}", file.display()))?;
        Documents::parse(&text).with_context(|| format!("reading {}", file.display()))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Value> {
        self.all.iter()
    }

    pub(crate) fn of_kind(&self, wanted: &str) -> impl Iterator<Item = &Value> {
        self.all.iter().filter(move |document| kind(document) == wanted)
    }

    /// Returns the resource of this kind. Fails unless there is exactly one.
    pub(crate) fn only(&self, wanted: &str) -> Result<&Value> {
        let mut found = self.of_kind(wanted);
        let first = found.next().with_context(|| format!("there is no {wanted}"))?;
        match found.next() {
            None => Ok(first),
            Some(second) => bail!("more than one {wanted}: {} and {}", name(first), name(second)),
        }
    }
}

pub(crate) fn kind(document: &Value) -> &str {
    document["kind"].as_str().unwrap_or_default()
}

pub(crate) fn name(document: &Value) -> &str {
    document["metadata"]["name"].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_found_by_kind() {
        let text = "kind: A\nmetadata: {name: one}\n---\n---\nkind: B\nmetadata: {name: two}\n---\n\
                    kind: B\nmetadata: {name: three}\n";
        let documents = Documents::parse(text).unwrap();
        assert_eq!(documents.iter().map(name).collect::<Vec<_>>(), ["one", "two", "three"]);
        assert_eq!(name(documents.only("A").unwrap()), "one");
        assert_eq!(documents.only("B").unwrap_err().to_string(), "more than one B: two and three");
        assert_eq!(documents.only("C").unwrap_err().to_string(), "there is no C");
    }

    #[test]
    fn a_document_without_a_name_is_rejected() {
        assert!(Documents::parse("kind: A\n").is_err());
        assert!(Documents::parse("").is_err());
    }
}
