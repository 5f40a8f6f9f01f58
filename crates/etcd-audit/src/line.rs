//! Formats lines of JSON that consist of printable ASCII.

use std::fmt::{Arguments, Write as _};
use std::time::SystemTime;

use crate::Record;

/// The most bytes that a line has of a key, a name or a message.
const MAX_TEXT_BYTES: usize = 512;

/// The line of a request that ends now.
pub(crate) fn of_record(record: &Record) -> String {
    let mut line = Line::start();
    line.text("user", &record.user);
    line.text("certificate", &record.certificate);
    line.text("address", &record.address);
    line.text("operation", record.operation);
    for (at, range) in record.ranges.iter().enumerate() {
        let before = if at == 0 { r#","ranges":["# } else { "," };
        line.0.extend([before, r#"{"action":""#, range.action, "\""]);
        line.key("key", &range.key);
        line.key("end", &range.end);
        line.0.push_str(if at + 1 == record.ranges.len() { "}]" } else { "}" });
    }
    if record.omitted_ranges > 0 {
        line.add(format_args!(r#","omitted-ranges":{}"#, record.omitted_ranges));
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
    line.0 + if record.is_denied { ",\"denied\":true}\n" } else { "}\n" }
}

/// The line that stands for lines which were lost.
pub(crate) fn of_dropped(count: u64) -> String {
    format!("{},\"dropped\":{count}}}\n", Line::start().0)
}

struct Line(String);

impl Line {
    fn start() -> Line {
        let mut line = Line(String::with_capacity(320));
        let time = humantime::format_rfc3339_micros(SystemTime::now().max(SystemTime::UNIX_EPOCH));
        line.add(format_args!(r#"{{"time":"{time}""#));
        line
    }

    fn add(&mut self, text: Arguments<'_>) {
        self.0.write_fmt(text).expect("writing to a string cannot fail");
    }

    fn text(&mut self, name: &str, text: &str) {
        if text.is_empty() {
            return;
        }
        self.0.extend([",\"", name, "\":\""]);
        let is_plain = |byte: u8| matches!(byte, b' '..=b'~') && byte != b'"' && byte != b'\\';
        let kept = &text[..text.floor_char_boundary(MAX_TEXT_BYTES)];
        let (plain, rest) = kept.split_at(kept.bytes().take_while(|byte| is_plain(*byte)).count());
        self.0.push_str(plain);
        for unit in rest.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte) if is_plain(byte) => self.0.push(byte.into()),
                _ => self.add(format_args!("\\u{unit:04x}")),
            }
        }
        self.end_text(name, text.len());
    }

    fn key(&mut self, name: &str, key: &[u8]) {
        if let Ok(text) = str::from_utf8(key) {
            return self.text(name, text);
        }
        self.0.extend([",\"", name, "-hex\":\""]);
        for byte in key.iter().take(MAX_TEXT_BYTES) {
            for digit in [byte >> 4, byte & 15] {
                self.0.push(b"0123456789abcdef"[usize::from(digit)].into());
            }
        }
        self.end_text(name, key.len());
    }

    fn end_text(&mut self, name: &str, len: usize) {
        self.0.push('"');
        if len > MAX_TEXT_BYTES {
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
        let key = "€".repeat(170);
        let range =
            serde_json::json!({"action": "put", "key": key, "key-bytes": 600, "end-hex": "ff0a"});
        assert_eq!(json["ranges"][383], range);
        assert_eq!(json["omitted-ranges"], 16);
    }
}
