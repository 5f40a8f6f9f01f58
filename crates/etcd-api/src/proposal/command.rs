//! An encoded command, to which the header with the user is appended later.

use bytes::{Bytes, BytesMut};
use etcd_apply::{Kind, PagedResults};
use etcd_membership::MemberId;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader, TxnRequest};
use etcd_proto::historypb::Author;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len, message};

/// The fields of `InternalRaftRequest` that hold a put and a txn.
const PUT: u32 = 4;
const TXN: u32 = 6;
/// The field of the header. It is the last one, so it can be appended.
const HEADER: u32 = 100;
/// The maximum number of bytes of a field's key and length.
const FIELD_PREFIX_MAX: usize = 15;
/// Capacity for the header and the author, enough for most.
const HEADER_CAPACITY: usize = 96;

/// An encoded `InternalRaftRequest`. Once it is frozen, its clones share the bytes.
#[derive(Debug, Clone)]
pub(crate) struct EncodedCommand<B = BytesMut> {
    fields: B,
    /// The length of the header, once it is appended.
    header_len: Option<usize>,
    /// The length of the field with the author, which etcd does not have.
    author_len: usize,
    /// The bytes that it has only because its caller has a keyspace.
    pub(crate) keyspace_len: usize,
    /// Receives the key-values of a txn or a delete, if they are too large for its reply.
    pub(crate) paged: Option<PagedResults>,
}

impl EncodedCommand {
    /// Encodes a command, which has no header yet.
    pub(crate) fn of(command: &InternalRaftRequest) -> EncodedCommand {
        debug_assert!(command.header.is_none(), "`append_header` appends it");
        EncodedCommand::of_bytes(etcd_nesting::encode(command))
    }

    /// Takes a command that is encoded already, and has no header.
    pub(crate) fn of_bytes(fields: Bytes) -> EncodedCommand {
        let fields = fields.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        EncodedCommand { fields, header_len: None, author_len: 0, keyspace_len: 0, paged: None }
    }

    pub(crate) fn put(request: &PutRequest) -> EncodedCommand {
        EncodedCommand::of_field(PUT, request)
    }

    pub(crate) fn txn(request: Deep<TxnRequest>) -> EncodedCommand {
        if request.levels() <= 1 {
            return EncodedCommand::of_field(TXN, &*request);
        }
        let txn = Some(request.into_inner());
        EncodedCommand::of(&Deep::new(InternalRaftRequest { txn, ..Default::default() }))
    }

    /// Encodes a request that nests no txn, without making an `InternalRaftRequest`, which is large.
    fn of_field(number: u32, request: &impl Message) -> EncodedCommand {
        let len = request.encoded_len();
        let mut fields = BytesMut::with_capacity(FIELD_PREFIX_MAX + len + HEADER_CAPACITY);
        encode_key(number, WireType::LengthDelimited, &mut fields);
        encode_varint(len as u64, &mut fields);
        request.encode_raw(&mut fields);
        EncodedCommand { fields, header_len: None, author_len: 0, keyspace_len: 0, paged: None }
    }

    /// Appends the header with the user.
    pub(crate) fn append_header(&mut self, header: &RequestHeader) {
        message::encode(HEADER, header, &mut self.fields);
        self.header_len = Some(header.encoded_len());
    }

    /// Appends the author, after which nothing may be appended.
    pub(crate) fn append_author(&mut self, author: &Author) {
        let (before, needed) = (self.fields.len(), FIELD_PREFIX_MAX + author.encoded_len());
        if self.fields.capacity() < before + needed {
            // Growing by itself would double the memory of a large txn.
            let mut fields = Vec::from(std::mem::take(&mut self.fields));
            fields.reserve_exact(needed);
            self.fields = Bytes::from(fields).into();
        }
        etcd_apply::append_author(author, &mut self.fields);
        self.author_len = self.fields.len() - before;
    }

    pub(crate) fn freeze(self) -> EncodedCommand<Bytes> {
        let EncodedCommand { fields, header_len, author_len, keyspace_len, paged } = self;
        EncodedCommand { fields: fields.freeze(), header_len, author_len, keyspace_len, paged }
    }
}

impl EncodedCommand<Bytes> {
    /// The command as it was before its header and its author were appended.
    pub(crate) fn without_caller(mut self) -> EncodedCommand {
        let appended = self.header_len.map_or(0, header_field_len) + self.author_len;
        self.fields.truncate(self.fields.len() - appended);
        EncodedCommand { paged: self.paged, ..EncodedCommand::of_bytes(self.fields) }
    }
}

impl<B: AsRef<[u8]> + Into<Bytes>> EncodedCommand<B> {
    /// The kind of the request, which is the first field.
    pub(crate) fn kind(&self) -> Kind {
        Kind::of_encoded(self.fields.as_ref())
    }

    /// The length that the command has in etcd, which the limit for requests applies to. There the
    /// header also has the id of the request, whose upper 16 bits are the lower ones of the member
    /// id.
    pub(crate) fn len_in_etcd(&self, member: MemberId) -> usize {
        let id = RequestHeader { id: (member.0 << 48) | (1 << 47), ..RequestHeader::default() };
        let additional = match self.header_len {
            None => header_field_len(id.encoded_len()),
            Some(ours) => header_field_len(ours + id.encoded_len()) - header_field_len(ours),
        };
        (self.fields.as_ref().len() - self.author_len + additional)
            .saturating_sub(self.keyspace_len)
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.fields.into()
    }
}

/// The length of the field with a header of `bytes`.
fn header_field_len(bytes: usize) -> usize {
    key_len(HEADER) + encoded_len_varint(bytes as u64) + bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_proto::etcdserverpb::request_op::Request;
    use etcd_proto::etcdserverpb::{AuthRoleListRequest, RequestOp};

    fn header(name_len: usize) -> RequestHeader {
        RequestHeader { username: "u".repeat(name_len), auth_revision: 300, ..Default::default() }
    }

    #[test]
    fn a_command_has_the_kind_of_its_request() {
        assert_eq!(EncodedCommand::put(&PutRequest::default()).kind(), Kind::Put);
        let auth_role_list = Some(AuthRoleListRequest {});
        let command = InternalRaftRequest { auth_role_list, ..Default::default() };
        let mut command = EncodedCommand::of(&command);
        command.append_header(&header(3));
        assert_eq!(command.kind(), Kind::AuthRoleList);
        let nothing = EncodedCommand::of(&InternalRaftRequest::default());
        assert_eq!(nothing.kind(), Kind::Unknown);
    }

    #[test]
    fn the_encoding_is_that_of_the_whole_message() {
        let request = PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() };
        for header in [None, Some(header(0)), Some(header(200))] {
            let put = Some(request.clone());
            let expected = InternalRaftRequest { header, put, ..InternalRaftRequest::default() };
            let unsigned = InternalRaftRequest { header: None, ..expected.clone() };
            for mut command in [EncodedCommand::put(&request), EncodedCommand::of(&unsigned)] {
                if let Some(header) = &expected.header {
                    command.append_header(header);
                }
                assert_eq!(command.into_bytes(), expected.encode_to_vec());
            }
        }
    }

    #[test]
    fn a_txn_is_encoded_as_a_whole_message_and_a_flat_one_has_room_for_its_author() {
        let txn = |request| TxnRequest {
            success: vec![RequestOp { request: Some(request) }],
            ..TxnRequest::default()
        };
        let flat = txn(Request::RequestPut(PutRequest { key: "k".into(), ..Default::default() }));
        let command = EncodedCommand::txn(Deep::new(flat.clone()));
        assert!(command.fields.capacity() >= command.fields.len() + HEADER_CAPACITY);
        for txn in [flat.clone(), txn(Request::RequestTxn(flat))] {
            let command = EncodedCommand::txn(Deep::new(txn.clone()));
            let expected = InternalRaftRequest { txn: Some(txn), ..Default::default() };
            assert_eq!(command.into_bytes(), expected.encode_to_vec());
        }
    }

    #[test]
    fn the_header_and_the_author_can_be_taken_off_again() {
        let put = || EncodedCommand::put(&PutRequest { key: "k".into(), ..Default::default() });
        for name_len in [0, 200] {
            let mut command = put();
            command.append_header(&header(name_len));
            command.append_author(&Author { user: "u".repeat(name_len), ..Author::default() });
            assert_eq!(command.freeze().without_caller().into_bytes(), put().into_bytes());
        }
    }

    #[test]
    fn the_length_in_etcd_includes_the_request_id() {
        for member in [0, 1, 0x7f, 0xff, 0x100, 0x7fff, 0x8000, u64::MAX] {
            // The lower bits are a time and a counter.
            let id = (member << 48) | 0x9234_5678_9a01;
            for name_len in [None, Some(0), Some(3), Some(110), Some(125), Some(16_370)] {
                let header = name_len.map(header);
                let mut ours = EncodedCommand::of(&InternalRaftRequest::default());
                if let Some(header) = &header {
                    ours.append_header(header);
                }
                ours.append_author(&Author { user: "u".repeat(200), ..Author::default() });
                let with_id = RequestHeader { id, ..header.unwrap_or_default() };
                let header = Some(with_id);
                let etcds = InternalRaftRequest { header, ..InternalRaftRequest::default() };
                let expected = etcds.encoded_len();
                assert_eq!(ours.len_in_etcd(MemberId(member)), expected, "{member:x} {name_len:?}");
            }
        }
    }
}
