//! Finds what is blank in a limits file. The typed parser reads a blank as `{}` or `[]`.

use figment::value::{Dict, Value};

use crate::file::yaml::Mapping;
use crate::file::yaml_parser::parse_yaml;

/// Fails if the document is blank, or the value of one of its keys.
pub(super) fn refuse(text: &str) -> Result<(), String> {
    let Some(Mapping(document)) = parse_yaml(text)? else {
        return Err("the file is empty: write {} for no tenants".to_owned());
    };
    match first_blank(&document) {
        Some(keys) => Err(format!(
            "{keys} is empty: remove that line, or write {{}} or [] if it shall be empty"
        )),
        None => Ok(()),
    }
}

/// The keys that lead to a blank value. The parser has bounded the depth.
fn first_blank(mapping: &Dict) -> Option<String> {
    mapping.iter().find_map(|(key, value)| match value {
        Value::Empty(..) => Some(key.clone()),
        Value::Dict(_, inner) => first_blank(inner).map(|rest| format!("{key}: {rest}")),
        _ => None,
    })
}
