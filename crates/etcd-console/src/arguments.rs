//! Checks and converts positional arguments.

use std::num::{IntErrorKind, ParseIntError};

use etcd_cli::{Failure, ParsedArgs, quote};
use etcd_proto::etcdserverpb::Member;

use crate::Result;

/// Returns exactly `N` arguments as text, or fails with `message`.
pub fn exactly<const N: usize>(args: &ParsedArgs, message: &str) -> Result<[String; N]> {
    let arguments = args.raw_arguments.iter().map(|argument| text(argument));
    arguments.collect::<Result<Vec<_>>>()?.try_into().map_err(|_| Failure::bad_arguments(message))
}

/// Fails if there are more than `most` arguments. They may be part of a secret, so the error only counts them.
pub fn at_most(args: &ParsedArgs, most: usize) -> Result {
    match args.arguments.len() {
        count if count > most => Err(Failure::bad_arguments(format!(
            "got {count} arguments, but takes at most {most}: put quotes around a key or value with spaces"
        ))),
        _ => Ok(()),
    }
}

/// Converts an argument that must be UTF-8, such as a name.
pub fn text(argument: &[u8]) -> Result<String> {
    String::from_utf8(argument.to_vec())
        .map_err(|_| Failure::bad_arguments(format!("{} is not UTF-8", quote(argument))))
}

/// Fails if both switches are on.
pub fn exclusive(args: &ParsedArgs, first: &str, second: &str) -> Result {
    if args.is_true(first) && args.is_true(second) { Err(conflict(first, second)) } else { Ok(()) }
}

/// The error for two flags that exclude each other.
pub fn conflict(first: &str, second: &str) -> Failure {
    Failure::bad_arguments(format!(
        "`--{first}` and `--{second}` cannot be set at the same time, choose one"
    ))
}

/// Parses a signed number. The error is Go's text.
pub fn parse_int(text: &str, radix: u32) -> Result<i64, String> {
    i64::from_str_radix(text, radix).map_err(|error| number_error("ParseInt", text, &error))
}

/// Parses the hexadecimal id of a member. The error is Go's text.
pub fn parse_id(text: &str) -> Result<u64, String> {
    // Unlike Rust, Go rejects a plus sign too.
    u64::from_str_radix(&text.replace('+', "-"), 16)
        .map_err(|error| number_error("ParseUint", text, &error))
}

/// The member that has `word` as its id, or else those that have it as their name.
pub fn named<'m>(word: &str, members: &'m [Member]) -> Vec<&'m Member> {
    match members.iter().find(|member| parse_id(word) == Ok(member.id)) {
        Some(member) => vec![member],
        // A member has no name until it starts.
        None => members.iter().filter(|member| member.name == word && !word.is_empty()).collect(),
    }
}

/// The error for an id that is not hexadecimal.
pub fn bad_id(what: &str, reason: &str) -> Failure {
    Failure::bad_arguments(format!("bad {what} ({reason}), expecting ID in Hex"))
}

fn number_error(function: &str, text: &str, error: &ParseIntError) -> String {
    let reason = match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => "value out of range",
        _ => "invalid syntax",
    };
    format!("strconv.{function}: parsing {}: {reason}", quote(text))
}

/// The URLs of `--peer-urls` as given, once they are checked.
pub fn peer_urls(args: &ParsedArgs) -> Result<Vec<String>> {
    let urls = args.text("peer-urls");
    if urls.is_empty() {
        return Err(Failure::bad_arguments("member peer urls not provided"));
    }
    Ok(urls
        .split(',')
        .map(|url| etcd_url::Url::parse(url.trim()).map(|_| url.to_owned()))
        .collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_wins_over_a_name() {
        let members = [(0xa, "b"), (0xb, "c"), (0xd, "twin"), (0xe, "twin"), (0xf, "")]
            .map(|(id, name)| Member { id, name: name.to_owned(), ..Member::default() });
        let ids = |word| Vec::from_iter(named(word, &members).iter().map(|member| member.id));
        assert_eq!(["b", "c", "twin", ""].map(ids), [vec![0xb], vec![0xb], vec![0xd, 0xe], vec![]]);
    }
}
