//! Formats lines of JSON that consist of printable ASCII.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::fmt::{Arguments, Write as _};
use std::time::SystemTime;

use crate::Record;

/// The most bytes that a line has of a key, a name or a message.
const MAX_TEXT_BYTES: usize = 512;

/// The bytes of a line that the keys of its ranges share, with their escapes.
const KEYS_BYTES: usize = 48 << 10;
/// A request that was refused has done nothing, so its line is short.
const REFUSED_RANGES: usize = 4;
const REFUSED_TEXT_BYTES: usize = 160;

/// The line of a request that ends now.
pub(crate) fn of_record(record: &Record) -> String {
    let (mut line, mut ranges) = (Line::start(), Cow::Borrowed(&record.ranges[..]));
    let is_refused = record.is_refused();
    if is_refused || record.omitted_ranges > 0 {
        ranges.to_mut().sort_by_key(|range| Reverse(record.rank(range)));
    }
    if is_refused {
        ranges.to_mut().truncate(REFUSED_RANGES);
        line.text_bytes = REFUSED_TEXT_BYTES;
    }
    line.text("user", &record.user);
    line.text("certificate", &record.certificate);
    line.text("address", &record.address);
    line.text("operation", record.operation);
    let keys: usize = ranges.iter().map(|range| 1 + usize::from(!range.end.is_empty())).sum();
    let text_bytes = line.text_bytes;
    line.text_bytes = text_bytes.min(KEYS_BYTES / keys.max(1));
    for (at, range) in ranges.iter().enumerate() {
        let before = if at == 0 { r#","ranges":["# } else { "," };
        line.json.extend([before, r#"{"action":""#, range.action, "\""]);
        line.key("key", &range.key);
        line.key("end", &range.end);
        line.json.push_str(if at + 1 == ranges.len() { "}]" } else { "}" });
    }
    line.text_bytes = text_bytes;
    if let omitted @ 1.. = record.omitted_ranges + record.ranges.len() - ranges.len() {
        line.add(format_args!(r#","omitted-ranges":{omitted}"#));
    }
    record.details.iter().for_each(|(name, text)| line.text(name, text));
    if record.revision != 0 {
        line.add(format_args!(r#","revision":{}"#, record.revision));
    }
    if let Some(succeeded) = record.succeeded {
        line.add(format_args!(r#","succeeded":{succeeded}"#));
    }
    line.text("result", &record.result);
    line.text("error", &record.error);
    line.json + if record.is_denied { ",\"denied\":true}\n" } else { "}\n" }
}

/// The line that stands for lines which were lost.
pub(crate) fn of_dropped(count: u64) -> String {
    format!("{},\"dropped\":{count}}}\n", Line::start().json)
}

/// The line that stands for the further requests of a caller that was refused again and again.
pub(crate) fn of_repeats(user: &str, host: &str, count: u64) -> String {
    let mut line = Line::start();
    line.text("user", user);
    line.text("address", host);
    format!("{},\"repeated\":{count}}}\n", line.json)
}

struct Line {
    json: String,
    /// The most bytes that one text may add to it, with its escapes.
    text_bytes: usize,
}

impl Line {
    fn start() -> Line {
        let mut line = Line { json: String::with_capacity(320), text_bytes: usize::MAX };
        let time = humantime::format_rfc3339_micros(SystemTime::now().max(SystemTime::UNIX_EPOCH));
        line.add(format_args!(r#"{{"time":"{time}""#));
        line
    }

    fn add(&mut self, text: Arguments<'_>) {
        self.json.write_fmt(text).expect("writing to a string cannot fail");
    }

    fn text(&mut self, name: &str, text: &str) {
        if text.is_empty() {
            return;
        }
        self.json.extend([",\"", name, "\":\""]);
        let is_plain = |byte: u8| matches!(byte, b' '..=b'~') && byte != b'"' && byte != b'\\';
        let mut left = self.text_bytes;
        let fits = |char: &char| {
            let bytes =
                if u8::try_from(*char).is_ok_and(is_plain) { 1 } else { 6 * char.len_utf16() };
            left.checked_sub(bytes).map(|rest| left = rest).is_some()
        };
        let mut kept = &text[..text.floor_char_boundary(MAX_TEXT_BYTES)];
        if 6 * kept.len() > self.text_bytes {
            kept = &kept[..kept.chars().take_while(fits).map(char::len_utf8).sum()];
        }
        let (plain, rest) = kept.split_at(kept.bytes().take_while(|byte| is_plain(*byte)).count());
        self.json.push_str(plain);
        for unit in rest.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte) if is_plain(byte) => self.json.push(byte.into()),
                _ => self.add(format_args!("\\u{unit:04x}")),
            }
        }
        self.end_text(name, kept.len(), text.len());
    }

    fn key(&mut self, name: &str, key: &[u8]) {
        if let Ok(text) = str::from_utf8(key) {
            return self.text(name, text);
        }
        self.json.extend([",\"", name, "-hex\":\""]);
        let kept = MAX_TEXT_BYTES.min(self.text_bytes / 2);
        for byte in key.iter().take(kept) {
            for digit in [byte >> 4, byte & 15] {
                self.json.push(b"0123456789abcdef"[usize::from(digit)].into());
            }
        }
        self.end_text(name, kept, key.len());
    }

    fn end_text(&mut self, name: &str, kept: usize, len: usize) {
        self.json.push('"');
        if len > kept {
            self.add(format_args!(r#","{name}-bytes":{len}"#));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Class;

    #[test]
    fn any_text_gives_one_bounded_line_of_printable_json() {
        let mut record = Record::new("Txn", Class::Write);
        record.user = "a\"\\\n\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{1f600}z".to_owned();
        for _ in 0..400 {
            record.add_range("put", &"€".repeat(200).into(), &vec![0xff, b'\n'].into());
        }
        let line = of_record(&record);
        assert!(line.strip_suffix('\n').unwrap().bytes().all(|byte| matches!(byte, b' '..=b'~')));
        let json: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(json["user"], record.user);
        assert!(line.len() < 80 << 10, "{}", line.len());
        let key = "€".repeat(10);
        let range =
            serde_json::json!({"action": "put", "key": key, "key-bytes": 600, "end-hex": "ff0a"});
        assert_eq!(json["ranges"][383], range);
        assert_eq!(json["omitted-ranges"], 16);
        record.is_denied = true;
        assert!(of_record(&record).len() < 2000);
    }

    #[test]
    fn reads_crowd_out_neither_a_write_nor_an_audited_prefix() {
        let mut record = Record::new("Txn", Class::Write);
        record.prefixes = Some(["/s/".to_owned()].into());
        for (action, key) in [("read", "/s/a"), ("delete", "/b"), ("read", "/c")] {
            (0..400).for_each(|_| record.add_range("read", &"/x".into(), &"".into()));
            record.add_range(action, &key.into(), &"".into());
        }
        let json: serde_json::Value = serde_json::from_str(&of_record(&record)).unwrap();
        assert_eq!([0, 1, 2].map(|at| &json["ranges"][at]["key"]), ["/s/a", "/b", "/x"]);
    }
}
