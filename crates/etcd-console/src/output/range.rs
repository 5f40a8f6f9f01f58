//! Prints a range that arrives in chunks, in constant memory.
//!
//! The simple format and tables print each chunk at once. The others start with the header, which comes with
//! the last chunk, so their text waits in a temporary file.

use std::fs::File;
use std::io::{Read as _, Seek as _, Write as _};

use etcd_cli::{Failure, Format};
use etcd_proto::etcdserverpb::RangeResponse;
use prost::Message as _;

use super::Printer;
use super::fields::FieldWriter;
use super::json::{Json as _, Object};
use crate::Result;
use crate::terminal::print;

/// More text than this goes to the file.
const BUFFER_BYTES: usize = 1 << 20;

/// Prints the chunks of one range as one response.
pub struct RangePrinter {
    printer: Printer,
    /// The merged chunks, without their keys.
    summary: RangeResponse,
    has_keys: bool,
    file: Option<File>,
    /// The text that follows the file's.
    buffer: Vec<u8>,
}

impl RangePrinter {
    /// Prints nothing until the first chunk.
    pub fn new(printer: Printer) -> RangePrinter {
        RangePrinter {
            printer,
            summary: RangeResponse::default(),
            has_keys: false,
            file: None,
            buffer: Vec::new(),
        }
    }

    /// Takes the next chunk, and prints it if the format allows that.
    pub fn add(&mut self, chunk: RangeResponse) -> Result {
        let RangeResponse { header, kvs, more, count } = chunk;
        self.summary.header = header.or(self.summary.header);
        self.summary.more |= more;
        self.summary.count = self.summary.count.max(count);
        match self.printer.format {
            Format::Simple => print(self.printer.pairs(&kvs))?,
            Format::Fields => self.buffer.extend(
                FieldWriter::new(self.printer.is_hex).pairs("", &kvs).finish().into_bytes(),
            ),
            Format::Json => {
                for kv in kvs {
                    self.buffer.extend(if self.has_keys { "," } else { ",\"kvs\":[" }.bytes());
                    self.buffer.extend(kv.json().into_bytes());
                    self.has_keys = true;
                }
            }
            Format::Protobuf => {
                RangeResponse { kvs, ..RangeResponse::default() }.encode(&mut self.buffer)?
            }
            Format::Table if kvs.is_empty() => {}
            Format::Table => {
                self.has_keys = true;
                print(self.printer.pair_table(&kvs))?;
            }
        }
        if self.buffer.len() > BUFFER_BYTES {
            // A container may have no writable directory. Then the text stays in memory.
            self.file = self.file.take().or_else(|| tempfile::tempfile().ok());
            if let Some(file) = &mut self.file {
                file.write_all(&self.buffer)
                    .map_err(|error| Failure::io("write", &std::env::temp_dir(), &error))?;
                self.buffer.clear();
            }
        }
        Ok(())
    }

    /// Prints what has waited for the last chunk.
    pub fn finish(self) -> Result {
        let RangeResponse { header, more, count, .. } = self.summary;
        let [head, tail] = match self.printer.format {
            Format::Table if !self.has_keys => return print(self.printer.pair_table(&[])),
            Format::Simple | Format::Table => return Ok(()),
            Format::Fields => {
                let mut out = FieldWriter::new(self.printer.is_hex);
                [out.header(header).finish(), out.totals(&self.summary).finish()]
                    .map(String::into_bytes)
            }
            Format::Json => {
                let Object(totals) =
                    Object::default().optional("more", &more).optional("count", &count);
                let bracket = if self.has_keys { "]" } else { "" };
                [format!("{{\"header\":{}", header.json()), format!("{bracket}{totals}}}\n")]
                    .map(String::into_bytes)
            }
            Format::Protobuf => [
                RangeResponse { header, ..RangeResponse::default() }.encode_to_vec(),
                RangeResponse { more, count, ..RangeResponse::default() }.encode_to_vec(),
            ],
        };
        print(head)?;
        if let Some(mut file) = self.file {
            file.rewind()?;
            let mut block = vec![0; BUFFER_BYTES];
            while let length @ 1.. = file.read(&mut block)? {
                print(&block[..length])?;
            }
        }
        print(self.buffer)?;
        print(tail)
    }
}
