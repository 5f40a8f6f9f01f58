//! The limits and encodings of all gRPC services.

/// Sets the largest messages that a server receives and sends, and lets it accept gzip. These are
/// etcd's values. Responses are not compressed, which every client accepts.
///
/// This is a macro because generated servers and `tonic::server::Grpc` have the same methods, but
/// no trait in common.
macro_rules! with_grpc_options {
    ($server:expr, $limits:expr) => {
        $server
            .max_decoding_message_size($limits.max_message_bytes())
            .max_encoding_message_size($crate::state::limits::MAX_SENT_BYTES)
            .accept_compressed(tonic::codec::CompressionEncoding::Gzip)
    };
}
pub(crate) use with_grpc_options;
