//! Parses ids from hexadecimal text.

use crate::{ClusterId, Error, MemberId};
use std::str::FromStr;

impl FromStr for MemberId {
    type Err = Error;

    fn from_str(text: &str) -> Result<MemberId, Error> {
        parse(text).map(MemberId)
    }
}

impl FromStr for ClusterId {
    type Err = Error;

    fn from_str(text: &str) -> Result<ClusterId, Error> {
        parse(text).map(ClusterId)
    }
}

fn parse(text: &str) -> Result<u64, Error> {
    // `from_str_radix` accepts a sign.
    let is_hexadecimal = text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = is_hexadecimal.then(|| u64::from_str_radix(text, 16).ok()).flatten();
    id.ok_or_else(|| Error::InvalidId(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_prints_without_padding_and_parses_back() {
        assert_eq!(MemberId(0xab).to_string(), "ab");
        assert_eq!(format!("{:x}", ClusterId(0xab)), "ab");
        assert_eq!(format!("{:016x}", ClusterId(0xab)), "00000000000000ab");
        assert_eq!("ab".parse(), Ok(MemberId(0xab)));
        assert_eq!("ffffffffffffffff".parse(), Ok(MemberId(u64::MAX)));
        for wrong in ["", "+1", "-1", "0x1", "g", "10000000000000000"] {
            assert_eq!(wrong.parse::<MemberId>(), Err(Error::InvalidId(wrong.to_owned())));
        }
    }
}
