//! Replaces the bytes of an `:authority` value that the HTTP library would reject.

use crate::http2::h2_compat::huffman::CodePrefix;

/// The maximum number of colons that the HTTP library accepts before a closing bracket.
const MAX_COLONS: u8 = 8;

/// The five-bit prefix that only the codes of the space (followed by 0) and of `%` (followed by 1)
/// have. With its last bit set, it is the prefix of `-` and `.`.
const SPACE_OR_PERCENT: CodePrefix = CodePrefix { word: 0b01010, length: 5 };

/// The first eight of the twelve bits of `#`.
const HASH_SIGN_PREFIX: CodePrefix = CodePrefix { word: 0xff, length: 8 };
/// The last four bits of `#`, followed by four of the five bits of either `i` or `o`.
const HASH_SIGN_SUFFIX: u8 = 0b1010_0011;
/// Completes the eight bits to `'`, followed by five of the six bits of either `-` or `.`.
const APOSTROPHE_SUFFIX: u8 = 0b0100_1011;

/// The state of the square brackets. An authority has at most one pair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Bracket {
    #[default]
    None,
    Open,
    Closed,
}

/// Rewrites the value of one `:authority` field byte by byte, so that it becomes valid.
///
/// A host name with or without a port, an IPv4 address, and an IPv6 address in brackets, with or
/// without a zone, are not changed. User information before an `@`, which RFC 9113 (8.3.1) forbids
/// here, may be changed.
#[derive(Debug, Default)]
pub(crate) struct AuthorityRewriter {
    bracket: Bracket,
    /// The number of colons since the start, or since the last `]` or `@`.
    colons: u8,
    /// The bits of the current code word, if the value is Huffman coded.
    prefix: CodePrefix,
}

impl AuthorityRewriter {
    /// Rewrites the next bytes of a value without Huffman coding.
    pub(crate) fn rewrite(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            *byte = self.acceptable(*byte);
        }
    }

    /// Rewrites the next bytes of a Huffman coded value.
    ///
    /// Earlier bytes have been passed on already. So a code word can only be replaced by one that
    /// differs in the remaining bits, which usually is its sibling in the code tree.
    pub(crate) fn rewrite_huffman(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            if self.prefix == HASH_SIGN_PREFIX && *byte == HASH_SIGN_SUFFIX {
                *byte = APOSTROPHE_SUFFIX;
            }
            for shift in (0..8).rev() {
                *byte ^= u8::from(self.must_flip(*byte >> shift & 1 == 1)) << shift;
            }
        }
    }

    fn must_flip(&mut self, bit: bool) -> bool {
        let before = self.prefix;
        if let Some(leaf) = self.prefix.step(bit) {
            return u8::try_from(leaf.symbol).is_ok_and(|byte| {
                let acceptable = self.acceptable(byte);
                acceptable != byte && leaf.sibling == Some(u16::from(acceptable))
            });
        }
        let flip = self.prefix == SPACE_OR_PERCENT && self.bracket != Bracket::Open;
        if flip {
            self.prefix = before;
            self.prefix.step(!bit);
        }
        flip
    }

    /// Returns the byte if it is valid here, and its replacement otherwise.
    ///
    /// Where possible, the replacement is the byte's sibling in the Huffman code tree.
    fn acceptable(&mut self, byte: u8) -> u8 {
        let max_colons = if self.bracket == Bracket::Open { MAX_COLONS } else { 1 };
        let acceptable = match byte {
            b':' if self.colons >= max_colons => b'B',
            b'[' if self.bracket != Bracket::None => b'@',
            b']' if self.bracket != Bracket::Open => b'~',
            b'%' if self.bracket != Bracket::Open => b'.',
            b'/' => b'3',
            b' ' => b'-',
            b'"' => b'!',
            b'#' => b'\'',
            b'<' | b'>' | b'?' | b'\\' | b'^' | b'`' | b'{' | b'|' | b'}' | 0x80.. => b'-',
            // Control characters are not replaced, as no HTTP/2 server accepts them.
            other => other,
        };
        match acceptable {
            b':' => self.colons += 1,
            b'[' => self.bracket = Bracket::Open,
            b']' => (self.bracket, self.colons) = (Bracket::Closed, 0),
            b'@' => self.colons = 0,
            _ => {}
        }
        acceptable
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Rewrites a value that is not Huffman coded.
    fn rewritten(value: &str) -> String {
        let mut bytes = value.as_bytes().to_vec();
        AuthorityRewriter::default().rewrite(&mut bytes);
        String::from_utf8(bytes).expect("ASCII")
    }

    fn is_valid(value: &str) -> bool {
        value.parse::<http::uri::Authority>().is_ok()
    }

    fn check(sent: &str, seen: &str) {
        assert_eq!(rewritten(sent), seen);
        assert!(is_valid(seen), "{seen}");
    }

    #[test]
    fn authorities_of_etcd_clients_become_valid() {
        check("http://127.0.0.1:2379", "http:33127.0.0.1B2379");
        check("http://[::1]:2379", "http:33[::1]:2379");
        check("unix:///tmp/x.sock", "unix:333tmp3x.sock");
        check("%2Ftmp%2Fx.sock", ".2Ftmp.2Fx.sock");
        check("#initially=[http://a:1;http://b:2]", "'initially=[http:33a:1;http:33b:2]");
        check("#initially=[https://[::1]:2379]", "'initially=[https:33@::1]:2379~");
        check("[::1]:2379,[::2]:2379", "[::1]:2379,@:B2~B2379");
        check(
            "#initially=[a:1;b:2;c:3;d:4;e:5;f:6;g:7;h:8;i:9]",
            "'initially=[a:1;b:2;c:3;d:4;e:5;f:6;g:7;h:8;iB9]",
        );
    }

    proptest! {
        #[test]
        fn a_valid_authority_is_unchanged(
            value in prop_oneof![
                r"[a-z0-9._~!$&'()*+,;=-]{1,30}(:[0-9]{0,5})?",
                r"\[[0-9a-f:]{0,4}:[0-9a-f.]{0,8}(%25[a-z0-9]{1,6})?\](:[0-9]{1,5})?",
            ]
        ) {
            prop_assume!(is_valid(&value));
            prop_assert_eq!(rewritten(&value), value);
        }

        #[test]
        fn any_printable_value_becomes_valid(value in "[ -~]{1,60}") {
            let seen = rewritten(&value);
            prop_assert_eq!(seen.len(), value.len());
            // Repairing a trailing `@` or an unclosed bracket would need lookahead.
            let open = seen.contains('[') && !seen.contains(']');
            prop_assert!(is_valid(&seen) || open || seen.ends_with('@'), "{}", seen);
        }
    }
}
