//! Reads the configuration file, the only file that this crate opens.

use std::io::ErrorKind;
use std::path::PathBuf;

use etcd_input::NotText;

use crate::diagnostic::{Diagnostic, Location, Position};
use crate::file::env_file::without_export;
use crate::file::yaml;
use crate::origin::Origin;

/// The largest configuration file that is read.
const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// A configuration file's name and text.
#[derive(Clone, Debug)]
pub(crate) struct ConfigFile {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

impl ConfigFile {
    /// Reads a whole file.
    pub(crate) fn read(path: PathBuf) -> Result<ConfigFile, Diagnostic> {
        let location = Location::File { path: path.clone(), position: None };
        match etcd_input::read_file(&path, MAX_FILE_BYTES) {
            Err(error) if error.kind() == ErrorKind::FileTooLarge => Err(Diagnostic::new(
                location,
                format!("the configuration file is larger than {MAX_FILE_BYTES} bytes"),
                "name the right file with --config-file or ETCD_CONFIG_FILE",
            )),
            Err(error) => Err(Diagnostic::new(
                location,
                format!("cannot read the configuration file: {error}"),
                "name a readable file with --config-file or ETCD_CONFIG_FILE",
            )),
            Ok(bytes) => ConfigFile::from_bytes(path, bytes),
        }
    }

    /// Decodes the content of a file: UTF-8, or UTF-16 with a byte order mark. The mark is dropped,
    /// and all line ends become `\n`.
    pub(crate) fn from_bytes(path: PathBuf, bytes: Vec<u8>) -> Result<ConfigFile, Diagnostic> {
        let with_newlines = |text: String| text.replace("\r\n", "\n").replace('\r', "\n");
        match etcd_input::decode(&bytes) {
            Ok(text) => Ok(ConfigFile { path, text: with_newlines(text) }),
            Err(NotText { before }) => Err(Diagnostic::new(
                Location::File { path, position: Some(position_after(&with_newlines(before))) },
                "the configuration file is not UTF-8 text",
                "save it as UTF-8",
            )),
        }
    }

    /// Whether the file has lines `ETCD_NAME=value` and not YAML.
    pub(crate) fn is_environment_style(&self) -> bool {
        self.text.lines().any(|line| {
            without_export(line.trim_start()).strip_prefix("ETCD_").is_some_and(|rest| {
                let name_end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
                name_end.is_some_and(|end| rest[end..].trim_start().starts_with('='))
            })
        })
    }

    /// Resolves an origin to its location in this file.
    pub(crate) fn location(&self, origin: &Origin) -> Location {
        let position = match origin {
            Origin::Line(position) => Some(*position),
            Origin::Keys(keys) => yaml::locate(&self.text, keys),
            Origin::CommandLine | Origin::Environment => None,
        };
        Location::File { path: self.path.clone(), position }
    }
}

fn position_after(text: &str) -> Position {
    let line_start = text.rfind('\n').map_or(0, |newline| newline + 1);
    Position {
        line: text.matches('\n').count() + 1,
        column: text[line_start..].chars().count() + 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> ConfigFile {
        ConfigFile { path: PathBuf::from("etcd.conf"), text: text.to_owned() }
    }

    #[test]
    fn an_environment_file_is_distinguished_from_yaml() {
        for text in ["ETCD_NAME=a", "# c\n[Member]\n  ETCD_DATA_DIR = \"/x\"\n"] {
            assert!(file(text).is_environment_style(), "{text}");
        }
        for text in ["", "name: ETCD_NAME=a", "{\"name\": \"a\"}", "ETCD_NAME: a", "ETCD_"] {
            assert!(!file(text).is_environment_style(), "{text}");
        }
    }

    #[test]
    fn invalid_utf8_is_located() {
        let diagnostic = ConfigFile::from_bytes(PathBuf::from("f"), b"name: a\nx: \xff".to_vec());
        let diagnostic = diagnostic.expect_err("the bytes are not UTF-8").to_string();
        assert_eq!(diagnostic, "f:2:4: the configuration file is not UTF-8 text; save it as UTF-8");
    }

    #[test]
    fn utf16_is_read_in_both_byte_orders_unless_it_is_cut_off() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = "\u{feff}a\r\nb\r𝄞".encode_utf16().flat_map(order).collect();
            let read = |cut: usize| {
                ConfigFile::from_bytes("f".into(), bytes[..bytes.len() - cut].to_vec())
            };
            assert_eq!(read(0).expect("valid text").text, "a\nb\n𝄞");
            for cut in 1..=3 {
                assert!(read(cut).expect_err("cut off").to_string().starts_with("f:3:1: "));
            }
        }
    }

    #[test]
    fn a_byte_order_mark_is_dropped() {
        let bytes = "\u{feff}name: a".as_bytes().to_vec();
        let file = ConfigFile::from_bytes(PathBuf::from("f"), bytes).expect("valid text");
        assert_eq!(file.text, "name: a");
    }
}
