//! Reads and checks a whole file for `import`.

use std::io::{BufReader, Read};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use etcd_cli::{Failure, quote};
use etcd_console::Result;
use etcd_proto::mvccpb::KeyValue;

use super::line::{Content, Line};
use super::objects::{Objects, bad_line};
use crate::past::memory::Memory;

/// The content of a file.
pub(crate) struct Export {
    /// Invariant: the keys ascend, and begin with `prefix`.
    pub(crate) kvs: Vec<KeyValue>,
    /// What the closing line records; `None` if there is none.
    pub(crate) prefix: Option<Bytes>,
    /// Whether the export has left out the keys with a lease.
    pub(crate) lacks_leased_keys: bool,
    /// The reasons to think that the file does not have what it was meant to.
    pub(crate) doubts: Vec<String>,
}

/// The objects that were read so far.
#[derive(Default)]
struct Parts {
    /// Each key with the number of its line.
    numbered: Vec<(u64, KeyValue)>,
    prefix: Option<Bytes>,
    lacks_leased_keys: bool,
    has_opening: bool,
    has_range: bool,
    has_more: bool,
    /// Whether some output of get has keys, but no value.
    has_keys_only: bool,
    /// Whether a list that lacks get's header has keys that give no text when they are decoded.
    has_false_base64: bool,
}

impl Export {
    /// The objects may have any order.
    pub(crate) fn read(file: impl Read) -> Result<Export> {
        let mut objects = Objects::new(BufReader::new(etcd_input::decoder(file)));
        let mut memory = Memory::BOUNDED;
        let mut parts = Parts::default();
        while let Some((number, line)) = objects.next::<Line>()? {
            let content = line.content().map_err(|reason| bad_line(number, &reason))?;
            parts.add(number, content, &mut memory)?;
        }
        parts.numbered.sort_by(|(_, one), (_, other)| one.key.cmp(&other.key));
        parts.check()?;
        Ok(Export {
            doubts: parts.doubts(),
            kvs: parts.numbered.into_iter().map(|(_, kv)| kv).collect(),
            prefix: parts.prefix,
            lacks_leased_keys: parts.lacks_leased_keys,
        })
    }
}

impl Parts {
    fn add(&mut self, number: u64, content: Content, memory: &mut Memory) -> Result {
        let second = |kind| {
            bad_line(number, &format!("it is a second {kind} line: import each export alone"))
        };
        match content {
            Content::Begin { .. } if self.has_opening => return Err(second("opening")),
            Content::End { .. } if self.prefix.is_some() => return Err(second("closing")),
            Content::Begin { lacks_leased_keys } => {
                self.has_opening = true;
                self.lacks_leased_keys |= lacks_leased_keys;
            }
            Content::End { prefix, lacks_leased_keys } => {
                self.prefix = Some(prefix);
                self.lacks_leased_keys |= lacks_leased_keys;
            }
            Content::Key(kv) => {
                memory.hold(&kv)?;
                self.numbered.push((number, kv));
            }
            Content::Range { kvs, has_more, has_header } => {
                self.has_range = true;
                self.has_false_base64 |= !has_header && !kvs.iter().all(|kv| is_text(&kv.key));
                self.has_more |= has_more;
                self.has_keys_only |= !kvs.is_empty() && kvs.iter().all(|kv| kv.value.is_empty());
                kvs.into_iter().try_for_each(|kv| self.add(number, Content::Key(kv), memory))?;
            }
        }
        Ok(())
    }

    /// The keys must be sorted.
    fn check(&self) -> Result {
        let numbered = &self.numbered;
        match &self.prefix {
            None if self.has_opening => {
                return Err(Failure::invalid_input(
                    "the export was cut short, since it has an opening line but no closing line. \
                     To import a part of it, remove the opening line",
                ));
            }
            None if numbered.is_empty() => return Err(Failure::invalid_input("it has no keys")),
            None => {}
            Some(prefix) => {
                let outside = numbered.iter().find(|(_, kv)| !kv.key.starts_with(prefix));
                if let Some((number, kv)) = outside {
                    let [key, prefix] = [&kv.key, prefix].map(quote);
                    let reason = format!("the key {key} lacks the export's prefix {prefix}");
                    return Err(bad_line(*number, &reason));
                }
            }
        }
        let repeated = numbered.array_windows().filter(|[(_, one), (_, next)]| one.key == next.key);
        match repeated.min_by_key(|[_, (number, _)]| *number) {
            Some([(first, kv), (number, _)]) => {
                Err(bad_line(*number, &format!("line {first} has the key {} too", quote(&kv.key))))
            }
            None => Ok(()),
        }
    }

    fn doubts(&self) -> Vec<String> {
        let kvs = || self.numbered.iter().map(|(_, kv)| kv);
        let mut doubts = Vec::new();
        if self.has_more {
            doubts.push("the output of get has \"more\", so it lacks keys".to_owned());
        }
        if self.has_keys_only {
            doubts.push("the output of get has no value, as with --keys-only".to_owned());
        }
        if self.has_false_base64 {
            doubts.push(
                "the list \"kvs\" was not written by get, and its keys may not be base64: for plain \
                 text, write one object for each key"
                    .to_owned(),
            );
        }
        let is_by_hand = !self.has_range && self.prefix.is_none();
        if is_by_hand && kvs().all(|kv| is_base64_of_text(&kv.key)) {
            doubts.push(
                "all keys look like base64, and would be stored so: import the whole output of \
                 `get -w json`, or name the fields key_base64 and value_base64"
                    .to_owned(),
            );
        }
        doubts
    }
}

fn is_base64_of_text(key: &[u8]) -> bool {
    BASE64_STANDARD.decode(key).is_ok_and(|bytes| is_text(&bytes))
}

fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| !text.contains(char::is_control))
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = r#"{"key":"/é","value":"1\r\n"}"#;
    const B: &str = r#"{"key_base64":"L/8=","value":"","lease":"-1f"}"#;
    const BEGIN: &str = r#"{"begin":{"with_leases":false}}"#;
    const END: &str = r#"{"end":{"prefix":"/"}}"#;

    fn read(file: impl AsRef<[u8]>) -> String {
        match Export::read(file.as_ref()) {
            Ok(Export { kvs, prefix, doubts, .. }) => {
                let show = |kv: &KeyValue| format!("{:?}={:?}@{} ", kv.key, kv.value, kv.lease);
                kvs.iter().map(show).chain(prefix.map(quote)).chain(doubts).collect()
            }
            Err(failure) => failure.message,
        }
    }

    #[test]
    fn order_white_space_and_encodings_make_no_difference() {
        let windows = format!("\u{feff}{END}\r\n\r\n {B}\r\n{A}");
        for file in [
            format!("{BEGIN}\n{A}\n{B}\n{END}\n").into_bytes(),
            format!("{BEGIN}{A} {B}\r{END}").replace(',', "\n\t, ").into_bytes(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            windows.into_bytes(),
        ] {
            assert_eq!(read(file), r#"b"/\xc3\xa9"=b"1\r\n"@0 b"/\xff"=b""@-31 "/""#);
        }
    }

    #[test]
    fn a_bad_line_is_named_by_its_number() {
        for (line, reason) in [
            (A, "line 1 has the key \"/é\" too"),
            (END, "second closing line"),
            (r#"{"key":"b","value":""}"#, "lacks the export's prefix"),
            (r#"{"key":"","value":""}"#, "the key is empty"),
            (r#"{"key":"/b"}"#, "exactly one of \"value\""),
            (r#"{"key":"/b","value":null}"#, "exactly one of \"value\""),
            (r#"{"key":"/b","value":"","value_base64":""}"#, "exactly one of \"value\""),
            (r#"{"key":"/b","value":"","value":"2"}"#, "duplicate field `value` at column"),
            (r#"{"key":"/b","value":1}"#, "expected a string"),
            (r#"{"key":"/b","value_base64":"?"}"#, "not base64"),
            (r#"{"key":"/b","value":"","lease":"x"}"#, "no hexadecimal id"),
            (r#"{"key":"Lw==","value":"","version":1}"#, "unknown field `version`"),
            (r#"{"key":"/b","value":"cut"#, "control character"),
            (r#"{"key":"/b","value":"""#, "ends too early"),
            ("{\n\"key\": \"/b\",\n\"value\": 1,\n}", "expected a string in line 6"),
            (r#"{"kvs":[{"key":"/b?"}]}"#, "a key in \"kvs\" is not base64"),
            (r#"{"kvs":[{"value":"YQ=="}]}"#, "the key is empty"),
            (r#"{"kvs":[{"key":"L2I=","Value":"YQ=="}]}"#, "unknown field `Value`"),
            (r#"{"header":{},"members":[]}"#, "unknown field `members`"),
            (r#"{"key":"/b","value":"","more":true}"#, "mixes the fields"),
            (r#"{"key":"/b","end":{"prefix":""}}"#, "mixes the fields"),
            (r#"{"end":{}}"#, "exactly one of \"prefix\""),
            ("<<<<<<< HEAD", "no JSON object"),
        ] {
            let message = read(format!("{A}\n\n{END}\n{line}\n"));
            assert!(message.starts_with("line 4: ") && message.contains(reason), "{message}");
        }
        let latin = b"\xef\xbb\xbf{\"key\":\"\xe9\",\"value\":\"\"}";
        assert!(read(latin).starts_with("line 1: it is not UTF-8"));
        assert_eq!(read("\n"), "it has no keys");
        assert!(read(format!("{A}\n{B}").replace(',', ",\n") + "\nx").starts_with("line 6: "));
    }

    #[test]
    fn an_export_is_refused_wherever_it_is_cut() {
        let whole = format!("{BEGIN}\n{A}\n{B}\n{END}");
        for length in 0..whole.len() {
            assert!(Export::read(&whole.as_bytes()[..length]).is_err(), "{length}");
        }
        assert!(read(format!("{BEGIN}\n{A}\n{whole}")).contains("second opening line"));
    }

    #[test]
    fn an_export_without_an_opening_line_counts_its_leased_keys() {
        for left_out in [0, 2] {
            let end = format!(r#""prefix":"/","revision":7,"leased_keys_left_out":{left_out}"#);
            let export = Export::read(format!("{A}\n{{\"end\":{{{end}}}}}\n").as_bytes()).unwrap();
            assert_eq!((export.kvs.len(), export.lacks_leased_keys), (1, left_out > 0));
        }
    }

    #[test]
    fn the_output_of_get_is_decoded_and_doubted_if_it_is_partial() {
        let range = |rest: &str| read(format!(r#"{{"header":{{"revision":3}},{rest}}}"#));
        let kvs = r#""kvs":[{"key":"L2E=","version":1},{"key":"L2I=","value":"MQ==","lease":7}]"#;
        assert_eq!(range(&format!(r#"{kvs},"count":2"#)), r#"b"/a"=b""@0 b"/b"=b"1"@7 "#);
        assert!(range(&format!(r#"{kvs},"more":true"#)).contains("lacks keys"));
        assert!(range(r#""kvs":[{"key":"L2E="}]"#).contains("--keys-only"));
        let joined = r#"{"kvs":[{"key":"L2E="}]} {"kvs":[{"key":"L2I=","value":"MQ=="}]}"#;
        assert!(read(joined).contains("--keys-only"));
        let by_hand = r#"{"kvs":[{"key":"/app/db1","value":"postgres"}]}"#;
        assert!(read(by_hand).contains("not written by get"));
        assert_eq!(range(r#""count":2"#), "it has no keys");
    }

    #[test]
    fn keys_are_doubted_only_if_all_are_base64_of_text_and_no_export_has_written_them() {
        let is_doubted = |keys: &[&str], end: &str| {
            let lines = keys.iter().map(|key| format!(r#"{{"key":"{key}","value":""}}"#));
            read(String::from_iter(lines) + end).contains("look like base64")
        };
        assert!(is_doubted(&["L2E=", "L2FwcC9kYg=="], ""));
        assert!(!is_doubted(&["L2E="], r#"{"end":{"prefix":""}}"#));
        assert!(!is_doubted(&["L2E=", "/a"], ""));
        for key in ["name", "host", "/app", "/app/db1", "password", "AAAA"] {
            assert!(!is_doubted(&[key], ""), "{key}");
        }
    }
}
