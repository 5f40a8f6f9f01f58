//! The Auth service.

pub(crate) mod login;
pub(crate) mod service;
#[cfg(test)]
mod tests;
