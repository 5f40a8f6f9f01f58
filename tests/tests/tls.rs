//! Every TLS option accepts and rejects the same clients as in etcd, and changed files take effect
//! without a restart.

mod client;
mod server;

mod stalled_handshakes;
mod auto_tls;
mod allowed_names;
mod protocols;
mod revocation;
mod rotation;
mod go_x509;
mod tools;
mod refusals;
mod dialing;
mod rates;
mod expiry;
mod connected_clients;
mod names;
mod pem_forms;
