//! The author in a command. It is the last field, which etcd skips.

use bytes::{BufMut, Bytes};
use etcd_proto::historypb::Author;
use prost::encoding::{WireType, decode_key, decode_varint, message};

/// The number of `CommandAdditions::author`.
const AUTHOR: u32 = 10_101;

/// Appends the author to an encoded command. No other field may follow.
pub fn append_author(author: &Author, command: &mut impl BufMut) {
    message::encode(AUTHOR, author, command);
}

/// Removes the author from a command. Returns the encoded `historypb.Author`; empty if there is none.
pub fn take_author(command: &mut Bytes) -> Bytes {
    let Some((start, len)) = find(command) else { return Bytes::new() };
    let author = command.slice(command.len() - len..);
    command.truncate(start);
    author
}

/// Where the field starts, and the length of its value.
fn find(command: &[u8]) -> Option<(usize, usize)> {
    let mut rest = command;
    while !rest.is_empty() {
        let start = command.len() - rest.len();
        let (number, WireType::LengthDelimited) = decode_key(&mut rest).ok()? else { return None };
        let len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        rest = rest.get(len..)?;
        if number == AUTHOR && rest.is_empty() {
            return Some((start, len));
        }
    }
    None
}
