//! An HPACK encoder (RFC 7541) for request headers. After a method's first request, its header
//! block consists only of indexes.

/// Methods that loads call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Put,
    Range,
    RangeStream,
    Txn,
    Watch,
    LeaseGrant,
    LeaseKeepAlive,
}

impl Method {
    fn path(self) -> &'static str {
        match self {
            Method::Put => "/etcdserverpb.KV/Put",
            Method::Range => "/etcdserverpb.KV/Range",
            Method::RangeStream => "/etcdserverpb.KV/RangeStream",
            Method::Txn => "/etcdserverpb.KV/Txn",
            Method::Watch => "/etcdserverpb.Watch/Watch",
            Method::LeaseGrant => "/etcdserverpb.Lease/LeaseGrant",
            Method::LeaseKeepAlive => "/etcdserverpb.Lease/LeaseKeepAlive",
        }
    }
}

/// Indexes in the static table. The first two are complete fields; the others supply only a name.
const METHOD_POST: usize = 3;
const SCHEME_HTTP: usize = 6;
const AUTHORITY: usize = 1;
const PATH: usize = 4;
const CONTENT_TYPE: usize = 31;
const USER_AGENT: usize = 58;
/// The length of the static table. Indexes of the dynamic table follow it.
const STATIC_ENTRIES: usize = 61;
/// The size that an entry takes in addition to its name and value.
const ENTRY_OVERHEAD_BYTES: usize = 32;
/// The initial size of the dynamic table. The encoder never uses more, even if the server allows
/// it.
const TABLE_BYTES: usize = 4096;

/// The bit pattern of each representation, and the number of bits in its integer prefix.
const INDEXED: (u8, u8) = (0x80, 7);
const LITERAL_WITH_INDEXING: (u8, u8) = (0x40, 6);
const LITERAL_WITHOUT_INDEXING: (u8, u8) = (0x00, 4);
const TABLE_SIZE_UPDATE: (u8, u8) = (0x20, 5);

/// A header name: an index in the static table, or a literal.
#[derive(Debug, Clone, Copy)]
enum Name {
    Static(usize),
    New(&'static str),
}

/// Encodes header blocks, and mirrors the dynamic table of the server's decoder.
#[derive(Debug)]
pub(crate) struct RequestHeaders {
    authority: String,
    /// The token of a login.
    pub(super) token: Option<String>,
    /// The values in the dynamic table, oldest first. The few fields fit, so nothing is evicted
    /// until the server changes the table size.
    added: Vec<String>,
    table_bytes: usize,
    limit_bytes: usize,
    /// Whether the next block must start with size updates that clear and resize the table.
    resized: bool,
}

impl RequestHeaders {
    pub(crate) fn new(authority: String) -> RequestHeaders {
        RequestHeaders {
            authority,
            token: None,
            added: Vec::new(),
            table_bytes: 0,
            limit_bytes: TABLE_BYTES,
            resized: false,
        }
    }

    /// Applies the server's SETTINGS_HEADER_TABLE_SIZE.
    pub(crate) fn limit_table(&mut self, bytes: u32) {
        let limit_bytes = TABLE_BYTES.min(bytes as usize);
        if limit_bytes != self.limit_bytes {
            self.added.clear();
            self.table_bytes = 0;
            self.limit_bytes = limit_bytes;
            self.resized = true;
        }
    }

    /// Appends the block of a request.
    pub(crate) fn write(&mut self, method: Method, out: &mut Vec<u8>) {
        if self.resized {
            self.resized = false;
            integer(out, TABLE_SIZE_UPDATE, 0);
            integer(out, TABLE_SIZE_UPDATE, self.limit_bytes);
        }
        integer(out, INDEXED, METHOD_POST);
        integer(out, INDEXED, SCHEME_HTTP);
        self.field(out, Name::Static(PATH), method.path());
        let authority = std::mem::take(&mut self.authority);
        self.field(out, Name::Static(AUTHORITY), &authority);
        self.authority = authority;
        self.field(out, Name::New("te"), "trailers");
        self.field(out, Name::Static(CONTENT_TYPE), "application/grpc");
        self.field(out, Name::Static(USER_AGENT), "xtask-bench grpc-go/1");
        if let Some(token) = self.token.take() {
            self.field(out, Name::New("token"), &token);
            self.token = Some(token);
        }
    }

    /// Encodes one field. No two fields have the same value, so the value identifies the entry.
    fn field(&mut self, out: &mut Vec<u8>, name: Name, value: &str) {
        if let Some(position) = self.added.iter().position(|added| added == value) {
            return integer(out, INDEXED, STATIC_ENTRIES + self.added.len() - position);
        }
        let name_bytes = match name {
            Name::Static(AUTHORITY) => ":authority".len(),
            Name::Static(PATH) => ":path".len(),
            Name::Static(CONTENT_TYPE) => "content-type".len(),
            Name::Static(_) => "user-agent".len(),
            Name::New(name) => name.len(),
        };
        let entry_bytes = name_bytes + value.len() + ENTRY_OVERHEAD_BYTES;
        let form = if self.table_bytes + entry_bytes <= self.limit_bytes {
            self.table_bytes += entry_bytes;
            self.added.push(value.to_owned());
            LITERAL_WITH_INDEXING
        } else {
            LITERAL_WITHOUT_INDEXING
        };
        match name {
            Name::Static(index) => integer(out, form, index),
            Name::New(name) => {
                integer(out, form, 0);
                string(out, name);
            }
        }
        string(out, value);
    }
}

/// Encodes a prefixed integer (RFC 7541, section 5.1).
fn integer(out: &mut Vec<u8>, (first, bits): (u8, u8), value: usize) {
    let prefix_max = (1 << bits) - 1;
    if value < prefix_max {
        return out.push(first | value as u8);
    }
    out.push(first | prefix_max as u8);
    let mut rest = value - prefix_max;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Encodes a string literal without Huffman coding.
fn string(out: &mut Vec<u8>, text: &str) {
    integer(out, (0, 7), text.len());
    out.extend_from_slice(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use httlib_hpack::Decoder;

    fn decoded(decoder: &mut Decoder, mut block: Vec<u8>) -> Vec<(String, String)> {
        let mut fields = Vec::new();
        decoder.decode(&mut block, &mut fields).expect("valid HPACK");
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
        fields.into_iter().map(|(name, value, _)| (text(name), text(value))).collect()
    }

    fn fields(path: &str) -> Vec<(String, String)> {
        [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", "127.0.0.1:2379"),
            ("te", "trailers"),
            ("content-type", "application/grpc"),
            ("user-agent", "xtask-bench grpc-go/1"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into()
    }

    #[test]
    fn the_second_block_of_a_method_is_indexes_and_means_the_same() {
        let mut headers = RequestHeaders::new("127.0.0.1:2379".to_owned());
        let mut decoder = Decoder::default();
        for (method, path, bytes) in [
            (Method::Put, "/etcdserverpb.KV/Put", None),
            (Method::Put, "/etcdserverpb.KV/Put", Some(7)),
            (Method::Txn, "/etcdserverpb.KV/Txn", None),
            (Method::Put, "/etcdserverpb.KV/Put", Some(7)),
            (Method::Txn, "/etcdserverpb.KV/Txn", Some(7)),
        ] {
            let mut block = Vec::new();
            headers.write(method, &mut block);
            assert!(bytes.is_none_or(|bytes| block.len() == bytes));
            assert_eq!(decoded(&mut decoder, block), fields(path));
        }
    }

    #[test]
    fn the_server_may_resize_the_table_at_any_time() {
        let mut headers = RequestHeaders::new("127.0.0.1:2379".to_owned());
        let mut decoder = Decoder::default();
        for limit in [4096, 100, 0, 300, 1 << 20] {
            headers.limit_table(limit);
            for _ in 0..2 {
                let mut block = Vec::new();
                headers.write(Method::Range, &mut block);
                assert_eq!(decoded(&mut decoder, block), fields("/etcdserverpb.KV/Range"));
                assert_eq!(decoder.max_dynamic_size(), limit.min(4096));
            }
        }
    }
}
