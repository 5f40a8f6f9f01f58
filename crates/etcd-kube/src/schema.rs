//! The fields of Kubernetes' built-in types, read from the generated table.

use std::collections::HashMap;
use std::sync::LazyLock;

static STRUCTS: LazyLock<HashMap<&str, Vec<Field>>> =
    LazyLock::new(|| parse(include_str!("gen/types.txt")));

/// The fields of a kind that the table lacks. Every kind has its metadata first.
pub(crate) const UNKNOWN_KIND: &[Field] = &[Field {
    number: 1,
    name: Some("metadata"),
    shape: Shape::Value,
    base: "meta.k8s.io/v1.ObjectMeta",
    omission: Omission::Never,
}];

pub(crate) struct Field {
    pub(crate) number: u32,
    /// `None` if JSON has the fields of this struct in its place.
    pub(crate) name: Option<&'static str>,
    pub(crate) shape: Shape,
    /// The type of the value, or of each item: a struct of the table, or a word such as `int32` or `time`.
    pub(crate) base: &'static str,
    pub(crate) omission: Omission,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Value,
    Pointer,
    List,
    Map,
}

/// When Go leaves a field out of JSON: the options `omitempty` and `omitzero` of its tag.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Omission {
    Never,
    Empty,
    Zero,
}

/// The fields of a struct with a name such as `apps/v1.Deployment`.
pub(crate) fn fields(name: &str) -> Option<&'static [Field]> {
    STRUCTS.get(name).map(Vec::as_slice)
}

fn parse(table: &'static str) -> HashMap<&'static str, Vec<Field>> {
    let lines = Vec::from_iter(table.lines().filter(|line| !line.starts_with('#')));
    let structs = lines.chunk_by(|_, next| next.starts_with(' '));
    structs.map(|lines| (lines[0], lines[1..].iter().copied().map(parse_field).collect())).collect()
}

fn parse_field(line: &'static str) -> Field {
    let mut words = line[1..].split(' ');
    let mut word = || words.next().unwrap_or_default();
    let number = word().parse().expect("the generator begins a field with its number");
    let name = Some(word()).filter(|name| *name != "-");
    let go_type = word();
    let (shape, base) = [("*", Shape::Pointer), ("[]", Shape::List), ("map[string]", Shape::Map)]
        .into_iter()
        .find_map(|(start, shape)| Some((shape, go_type.strip_prefix(start)?)))
        .unwrap_or((Shape::Value, go_type));
    let omission = match word() {
        "omitempty" => Omission::Empty,
        "omitzero" => Omission::Zero,
        _ => Omission::Never,
    };
    Field { number, name, shape, base, omission }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_decoder_knows_each_type_of_the_table() {
        let words =
            "bool int32 int64 string bytes strings time microtime json quantity intorstring";
        for field in STRUCTS.values().flatten().chain(UNKNOWN_KIND) {
            let is_word = words.split(' ').any(|word| word == field.base);
            assert!(is_word || fields(field.base).is_some(), "{}", field.base);
        }
    }
}
