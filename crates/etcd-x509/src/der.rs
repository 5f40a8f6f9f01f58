//! Reads DER (X.690). Every method returns `None` for malformed input.

use chrono::NaiveDate;

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const NUMERIC_STRING: u8 = 0x12;
const PRINTABLE_STRING: u8 = 0x13;
const T61_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const BMP_STRING: u8 = 0x1e;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;

/// The context-specific tag `[number]` of a primitive value.
pub(crate) const fn primitive(number: u8) -> u8 {
    0x80 | number
}

/// The context-specific tag `[number]` of a constructed value.
pub(crate) const fn constructed(number: u8) -> u8 {
    0xa0 | number
}

/// The bytes that are not read yet.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DerReader<'d>(pub(crate) &'d [u8]);

impl<'d> DerReader<'d> {
    /// The tag and the contents of the next element.
    pub(crate) fn any(&mut self) -> Option<(u8, &'d [u8])> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        // X.509 has no tags of several bytes.
        ensure(tag & 0x1f != 0x1f)?;
        let (length, rest) = match first {
            0..=0x7f => (u64::from(first), rest),
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                let length = big_endian(digits);
                ensure(digits[0] != 0 && length >= 0x80)?;
                (length, rest)
            }
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        self.0 = rest;
        Some((tag, contents))
    }

    /// The contents of the next element, which must have this tag.
    pub(crate) fn read(&mut self, tag: u8) -> Option<DerReader<'d>> {
        let (found, contents) = self.any()?;
        (found == tag).then_some(DerReader(contents))
    }

    /// The next element with its header.
    pub(crate) fn element(&mut self) -> Option<&'d [u8]> {
        let before = self.0;
        self.any()?;
        Some(&before[..before.len() - self.0.len()])
    }

    pub(crate) fn next_is(&self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// Like [`DerReader::read`], but an absent element counts as empty.
    pub(crate) fn optional(&mut self, tag: u8) -> Option<DerReader<'d>> {
        if self.next_is(tag) { self.read(tag) } else { Some(DerReader::default()) }
    }

    /// Reads all remaining elements with `read`, which must consume at least one.
    pub(crate) fn list<T>(
        mut self,
        mut read: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        std::iter::from_fn(|| (!self.0.is_empty()).then(|| read(&mut self))).collect()
    }

    /// A `BOOLEAN DEFAULT FALSE`.
    pub(crate) fn flag(&mut self) -> Option<bool> {
        if !self.next_is(BOOLEAN) {
            return Some(false);
        }
        match self.read(BOOLEAN)?.0 {
            [0] => Some(false),
            [0xff] => Some(true),
            _ => None,
        }
    }

    /// An integer of any size, in two's complement. It has at least one byte.
    pub(crate) fn big_integer(&mut self, tag: u8) -> Option<&'d [u8]> {
        let digits = self.read(tag)?.0;
        (!matches!(digits, [] | [0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..])).then_some(digits)
    }

    pub(crate) fn integer(&mut self, tag: u8) -> Option<i64> {
        let digits = self.big_integer(tag).filter(|digits| digits.len() <= 8)?;
        let unused = 64 - 8 * digits.len();
        Some((big_endian(digits) << unused).cast_signed() >> unused)
    }

    /// The number of unused bits in the last byte, and the bytes.
    pub(crate) fn bits(&mut self) -> Option<(u8, &'d [u8])> {
        let (&unused, bytes) = self.read(BIT_STRING)?.0.split_first()?;
        let zeros = bytes.last().map_or(0, |last| last.trailing_zeros().min(7));
        (u32::from(unused) <= zeros).then_some((unused, bytes))
    }

    /// An object identifier whose arcs have any size.
    pub(crate) fn big_oid(&mut self) -> Option<&'d [u8]> {
        let oid = self.read(OID)?.0;
        (*oid.last()? < 0x80 && arcs(oid).all(|arc| arc[0] != 0x80)).then_some(oid)
    }

    /// An object identifier whose arcs have at most 31 bits.
    pub(crate) fn oid(&mut self) -> Option<&'d [u8]> {
        self.big_oid().filter(|oid| arcs(oid).all(|arc| (arc.len(), arc[0]) < (5, 0x88)))
    }

    /// A string of one of the types that distinguished names use.
    pub(crate) fn string(&mut self) -> Option<String> {
        let (tag, bytes) = self.any()?;
        let is_allowed: fn(&u8) -> bool = match tag {
            UTF8_STRING => return String::from_utf8(bytes.to_vec()).ok(),
            BMP_STRING => return ucs2(bytes),
            T61_STRING => |_| true,
            IA5_STRING => u8::is_ascii,
            NUMERIC_STRING => |byte| matches!(byte, b'0'..=b'9' | b' '),
            PRINTABLE_STRING => {
                |byte| byte.is_ascii_alphanumeric() || b" &'()*+,-./:=?".contains(byte)
            }
            _ => return None,
        };
        bytes.iter().map(|byte| is_allowed(byte).then_some(char::from(*byte))).collect()
    }

    /// A time in seconds since 1970. As in Go, it may have a zone, and a `UTCTime` may lack seconds.
    pub(crate) fn time(&mut self) -> Option<i64> {
        let (tag, text) = self.any()?;
        let (digits, zone) = text.split_at(text.iter().position(|byte| !byte.is_ascii_digit())?);
        let mut fields = digit_pairs(digits)?;
        if tag == UTC_TIME && matches!(fields.len(), 5 | 6) {
            fields.insert(0, if fields[0] < 50 { 20 } else { 19 });
            fields.resize(7, 0);
        } else {
            ensure(tag == GENERALIZED_TIME)?;
        }
        let [century, year, month, day, hour, minute, second] = fields[..] else { return None };
        let offset_minutes = match (zone[0], &digit_pairs(&zone[1..])?[..]) {
            (b'Z', []) => 0,
            (_, [0, 0]) => return None,
            (b'+', [hours @ ..=24, minutes @ ..60]) => i64::from(hours * 60 + minutes),
            (b'-', [hours @ ..=24, minutes @ ..60]) => -i64::from(hours * 60 + minutes),
            _ => return None,
        };
        let date = NaiveDate::from_ymd_opt((century * 100 + year).cast_signed(), month, day)?;
        Some(date.and_hms_opt(hour, minute, second)?.and_utc().timestamp() - 60 * offset_minutes)
    }
}

/// Makes a parser fail with `?` unless the condition holds.
pub(crate) fn ensure(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn big_endian(digits: &[u8]) -> u64 {
    digits.iter().fold(0, |number, &digit| number << 8 | u64::from(digit))
}

fn arcs(oid: &[u8]) -> impl Iterator<Item = &[u8]> {
    oid.split_inclusive(|&byte| byte < 0x80)
}

fn digit_pairs(text: &[u8]) -> Option<Vec<u32>> {
    let (pairs, []) = text.as_chunks() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(10);
    pairs.iter().map(|&[tens, ones]| Some(digit(tens)? * 10 + digit(ones)?)).collect()
}

fn ucs2(bytes: &[u8]) -> Option<String> {
    let (units, []) = bytes.strip_suffix(&[0, 0]).unwrap_or(bytes).as_chunks() else { return None };
    let decode = |unit: &[u8; 2]| match u16::from_be_bytes(*unit) {
        0xfdd0..=0xfdef | 0xfffe.. => None,
        unit => char::from_u32(unit.into()),
    };
    units.iter().map(decode).collect()
}
