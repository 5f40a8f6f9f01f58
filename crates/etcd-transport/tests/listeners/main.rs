//! Integration tests of listeners and dialers, with generated certificates.

mod certificates;
mod member;
mod log_capture;
mod http2;

mod authority_header;
mod handshake_limits;
mod dialing;
mod tls_errors;
mod identity;
mod http2_limits;
mod ports;
mod resumption;
mod revocation;
mod rotation;
mod shutdown;
mod trust;
