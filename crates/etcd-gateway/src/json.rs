//! Transcodes between JSON and protobuf.

pub(crate) mod scanner;
mod number;
mod tokenizer;
pub(crate) mod descriptors;
pub(crate) mod to_proto;
pub(crate) mod from_proto;
pub(crate) mod printer;
#[cfg(test)]
mod to_proto_tests;
