//! Validates resources against their schemas: built-in resources with kubernetes-validate, and
//! those of cert-manager and the Prometheus operator against their CRDs. Unknown fields are errors.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::{Map, Value, json};

use super::RunContext;
use super::subprocess::run_checked;
use super::tools::Tools;
use super::yaml_documents::{Documents, kind, name};

/// The regex flag for case-insensitive matching.
const IGNORE_CASE: &str = "(?i)";

/// The schemas of custom resources, by API version and kind.
pub(crate) struct Schemas {
    defined: BTreeMap<(String, String), Value>,
    /// Resources that have passed already. Kustomizations share most of their resources.
    checked: BTreeSet<String>,
}

impl Schemas {
    /// Reads all CRDs.
    pub(crate) fn read(tools: &Tools) -> Result<Schemas> {
        let mut schemas = Schemas { defined: BTreeMap::new(), checked: BTreeSet::new() };
        for directory in &tools.definitions {
            for entry in fs::read_dir(directory)? {
                let file = entry?.path();
                let documents = Documents::read(&file)?;
                documents.of_kind("CustomResourceDefinition").for_each(|one| schemas.define(one));
            }
        }
        Ok(schemas)
    }

    fn define(&mut self, definition: &Value) {
        let spec = &definition["spec"];
        let (group, kind) = (&spec["group"], &spec["names"]["kind"]);
        for version in spec["versions"].as_array().into_iter().flatten() {
            let api = format!("{}/{}", text(group), text(&version["name"]));
            let schema = strict(&version["schema"]["openAPIV3Schema"]);
            self.defined.insert((api, text(kind)), schema);
        }
    }

    /// Validates the resources of one kustomization or file.
    pub(crate) fn check(
        &mut self,
        context: &RunContext,
        source: &str,
        documents: &Documents,
    ) -> Result<()> {
        let directory = context.scratch.join("schemas").join(source.replace('/', "-"));
        fs::create_dir_all(&directory)?;
        let mut builtin = Vec::new();
        for document in documents.iter() {
            if self.checked.contains(&document.to_string()) {
                continue;
            }
            let key = (text(&document["apiVersion"]), kind(document).to_owned());
            let file = directory.join(format!("{}-{}.json", kind(document), name(document)));
            fs::write(&file, serde_json::to_vec(document)?)?;
            match self.defined.get(&key) {
                Some(schema) => check_custom_resource(context, &file, schema)
                    .with_context(|| format!("deploy/{source}: {} {}", key.1, name(document)))?,
                None => builtin.push(file),
            }
        }
        if !builtin.is_empty() {
            let program = context.tools.python.with_file_name("kubernetes-validate");
            let validated =
                run_checked(Command::new(program).args(["--strict", "--quiet"]).args(&builtin));
            validated.with_context(|| format!("deploy/{source}"))?;
        }
        self.checked.extend(documents.iter().map(Value::to_string));
        say!("deploy/{source}: {} resources", documents.iter().count());
        Ok(())
    }
}

fn check_custom_resource(context: &RunContext, file: &Path, schema: &Value) -> Result<()> {
    let schema_file = file.with_extension("schema");
    fs::write(&schema_file, serde_json::to_vec(schema)?)?;
    let mut validate = Command::new(&context.tools.python);
    validate.args(["-W", "ignore", "-m", "jsonschema", "--instance"]).arg(file).arg(&schema_file);
    match run_checked(&mut validate) {
        Ok(()) => Ok(()),
        Err(error) => bail!("{error:#}"),
    }
}

/// Returns a schema that rejects unknown fields, except where the CRD explicitly allows them.
/// `apiVersion`, `kind` and `metadata` are left for Kubernetes to check.
fn strict(schema: &Value) -> Value {
    let mut schema = deny_unknown_fields(schema);
    for name in ["apiVersion", "kind", "metadata"] {
        schema["properties"][name] = json!({});
    }
    schema
}

fn deny_unknown_fields(schema: &Value) -> Value {
    match schema {
        Value::Object(fields) => {
            let mut result: Map<String, Value> = fields
                .iter()
                .map(|(name, inner)| (name.clone(), deny_unknown_fields(inner)))
                .collect();
            let allows_unknown = fields.get("x-kubernetes-preserve-unknown-fields").is_some()
                || fields.contains_key("additionalProperties");
            if fields.get("properties").is_some_and(Value::is_object)
                && fields.get("type").is_some_and(|kind| kind == "object")
                && !allows_unknown
            {
                result.insert("additionalProperties".into(), Value::Bool(false));
            }
            // Go allows the flag anywhere in a pattern; Python allows it only at the start.
            if let Some(Value::String(pattern)) = result.get_mut("pattern")
                && pattern.contains(IGNORE_CASE)
            {
                *pattern = format!("{IGNORE_CASE}{}", pattern.replace(IGNORE_CASE, ""));
            }
            Value::Object(result)
        }
        Value::Array(items) => Value::Array(items.iter().map(deny_unknown_fields).collect()),
        other => other.clone(),
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strict_schema_rejects_unknown_fields_unless_allowed() {
        let schema = json!({"type": "object", "properties": {
            "spec": {"type": "object", "properties": {"a": {"type": "string"}}},
            "word": {"type": "string", "pattern": "^(?i)(a)$"},
            "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": true,
                     "properties": {"b": {"type": "string"}}},
        }});
        let strict = strict(&schema);
        assert_eq!(strict["additionalProperties"], json!(false));
        assert_eq!(strict["properties"]["spec"]["additionalProperties"], json!(false));
        assert_eq!(strict["properties"]["free"].get("additionalProperties"), None);
        assert_eq!(strict["properties"]["word"]["pattern"], "(?i)^(a)$");
        assert_eq!(strict["properties"]["metadata"], json!({}));
    }
}
