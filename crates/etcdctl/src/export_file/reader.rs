//! Reads and checks a whole export.

use std::io::{BufRead as _, BufReader, Read};

use bytes::Bytes;
use encoding_rs_io::DecodeReaderBytesBuilder;
use etcd_cli::{Failure, quote};
use etcd_proto::mvccpb::KeyValue;

use super::line::{Content, Line};
use crate::Result;
use crate::past::memory::Memory;

/// The longest line. By default a member takes values of up to 1.5 MiB.
const MAX_LINE_BYTES: u64 = 256 << 20;

/// The content of a file.
pub(crate) struct Export {
    /// Invariant: the keys ascend, and begin with `prefix`.
    pub(crate) kvs: Vec<KeyValue>,
    /// What the closing line records; `None` if there is none.
    pub(crate) prefix: Option<Bytes>,
    /// Whether the closing line says that keys with a lease were left out.
    pub(crate) lacks_leased_keys: bool,
}

impl Export {
    /// Reads UTF-8, or UTF-16 with a byte order mark. The lines may have any order, and empty ones do not count.
    pub(crate) fn read(file: impl Read) -> Result<Export> {
        let text = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(file);
        let mut text = BufReader::new(text);
        let mut memory = Memory::BOUNDED;
        let mut numbered = Vec::new();
        let (mut prefix, mut lacks_leased_keys) = (None, false);
        let mut line = Vec::new();
        for number in 1.. {
            line.clear();
            match text.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? as u64 {
                0 => break,
                MAX_LINE_BYTES => return Err(bad(number, "it is too long")),
                _ if line.trim_ascii().is_empty() => continue,
                _ => {}
            }
            match Line::parse(line.trim_ascii_end()).map_err(|reason| bad(number, &reason))? {
                Content::Key(kv) => {
                    memory.hold(&kv)?;
                    numbered.push((number, kv));
                }
                Content::End { .. } if prefix.is_some() => {
                    return Err(bad(
                        number,
                        "it is a second closing line: import each export alone",
                    ));
                }
                Content::End { prefix: recorded, lacks_leased_keys: lacks } => {
                    (prefix, lacks_leased_keys) = (Some(recorded), lacks)
                }
            }
        }
        Ok(Export { lacks_leased_keys, ..Export::of(numbered, prefix)? })
    }

    fn of(mut numbered: Vec<(u64, KeyValue)>, prefix: Option<Bytes>) -> Result<Export> {
        if numbered.is_empty() && prefix.is_none() {
            return Err(Failure::invalid_input("it is empty"));
        }
        if let Some(prefix) = &prefix
            && let Some((number, kv)) = numbered.iter().find(|(_, kv)| !kv.key.starts_with(prefix))
        {
            let [key, prefix] = [&kv.key, prefix].map(quote);
            return Err(bad(*number, &format!("the key {key} lacks the export's prefix {prefix}")));
        }
        numbered.sort_by(|(_, one), (_, other)| one.key.cmp(&other.key));
        let repeated = numbered.array_windows().filter(|[(_, one), (_, next)]| one.key == next.key);
        if let Some([(first, kv), (number, _)]) = repeated.min_by_key(|[_, (number, _)]| *number) {
            return Err(bad(*number, &format!("line {first} has the key {} too", quote(&kv.key))));
        }
        Ok(Export {
            kvs: numbered.into_iter().map(|(_, kv)| kv).collect(),
            prefix,
            lacks_leased_keys: false,
        })
    }
}

fn bad(number: u64, reason: &str) -> Failure {
    Failure::invalid_input(format!("line {number}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = r#"{"key":"/é","value":"1\r\n"}"#;
    const B: &str = r#"{"key_base64":"L/8=","value":"","lease":"-1f"}"#;
    const END: &str = r#"{"end":{"prefix":"/"}}"#;

    fn read(file: impl AsRef<[u8]>) -> String {
        match Export::read(file.as_ref()) {
            Ok(Export { kvs, prefix, .. }) => {
                let show = |kv: &KeyValue| format!("{:?}={:?}@{} ", kv.key, kv.value, kv.lease);
                kvs.iter().map(show).chain(prefix.map(quote)).collect()
            }
            Err(failure) => failure.message,
        }
    }

    #[test]
    fn order_line_ends_and_encodings_make_no_difference() {
        let windows = format!("\u{feff}{END}\r\n\r\n {B}\r\n{A}");
        for file in [
            format!("{A}\n{B}\n{END}\n").into_bytes(),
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
            (r#"{"key":"/b","value":"cut"#, "ends too early"),
            (r#"{"key":"/b","end":{"prefix":""}}"#, "more than \"end\""),
            (r#"{"end":{}}"#, "exactly one of \"prefix\""),
            ("<<<<<<< HEAD", "no JSON object"),
        ] {
            let message = read(format!("{A}\n\n{END}\n{line}\n"));
            assert!(message.starts_with("line 4: ") && message.contains(reason), "{message}");
        }
        let latin = b"\xef\xbb\xbf{\"key\":\"\xe9\",\"value\":\"\"}";
        assert!(read(latin).starts_with("line 1: it is not UTF-8"));
        assert_eq!(read("\n"), "it is empty");
    }
}
