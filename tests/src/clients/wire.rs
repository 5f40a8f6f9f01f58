//! Low-level protobuf encoding, for messages that no library would write.

/// Bytes of a message or of a part of one.
pub type Wire = Vec<u8>;

/// Encodes a varint.
pub fn varint(mut number: u64) -> Wire {
    let mut bytes = Vec::new();
    while number > 0x7f {
        bytes.push((number & 0x7f) as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// Encodes a field's tag: its number and wire type.
pub fn key(field: u64, wire_type: u64) -> Wire {
    varint(field << 3 | wire_type)
}

/// Encodes a length-delimited field.
pub fn bytes(field: u64, content: &[u8]) -> Wire {
    [&key(field, 2), &varint(content.len() as u64), content].concat()
}

/// Encodes a varint field. A negative number takes ten bytes.
pub fn number(field: u64, number: i64) -> Wire {
    [key(field, 0), varint(number.cast_unsigned())].concat()
}

/// Concatenates the parts.
pub fn all<const N: usize>(parts: [&[u8]; N]) -> Wire {
    parts.concat()
}

/// Encodes `depth` nested groups with this field number, all of them closed.
pub fn groups(field: u64, depth: usize) -> Wire {
    [key(field, 3).repeat(depth), key(field, 4).repeat(depth)].concat()
}

/// Encodes `depth` transactions, each nested in the `success` list of its parent. `innermost` holds
/// the fields of the deepest one.
pub fn txns(depth: usize, innermost: &[u8]) -> Wire {
    // Builds the tags and lengths from the inside out, since each length includes the inner ones.
    let mut heads = Vec::new();
    let mut length = innermost.len();
    for _ in 1..depth {
        for field in [4, 2] {
            let head = all([&key(field, 2), &varint(length as u64)]);
            length += head.len();
            heads.push(head);
        }
    }
    heads.reverse();
    heads.push(innermost.to_vec());
    heads.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_txns_match_the_manual_encoding() {
        let by_hand = bytes(2, &bytes(4, &bytes(2, &bytes(4, b"..."))));
        assert_eq!(txns(3, b"..."), by_hand);
        assert_eq!(txns(1, b"..."), b"...");
    }
}
