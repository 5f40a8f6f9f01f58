//! Names the likely cause of a failed connection.

use std::sync::atomic::{AtomicBool, Ordering};

use etcd_cli::print_error;
use tonic::Code;

use crate::config::Config;
use crate::error::Error;

const NO_CERTIFICATE: &str = "the server requires a client certificate: give --cert and --key";
const REFUSED_CERTIFICATE: &str =
    "the server refuses this client certificate, or this is its peer port: its log has the reason";
const PEER_PORT: &str = "this is not a client port: those are usually 2379, and peer ports 2380";
const PLAIN_TEXT: &str =
    "the server expects TLS (use https:// and --cacert), or this is its peer port";

/// A part of an error, and its cause. The first match counts.
const CAUSES: [(&str, &str); 8] = [
    ("signed by unknown authority", "another CA signed the server's certificate: check --cacert"),
    ("x509: certificate has expired", "the server's certificate has expired, or a clock is wrong"),
    ("x509: certificate is valid for", "the server's certificate does not name this endpoint"),
    ("does not look like a TLS handshake", "the server does not use TLS: use http://"),
    ("tls: certificate required", NO_CERTIFICATE),
    ("tls: expired certificate", "the client certificate has expired: renew --cert"),
    ("tls: unknown certificate authority", "the server does not trust the CA of --cert"),
    ("connection refused", "no member listens there: check --endpoints"),
];

pub(crate) struct Diagnosis {
    /// Why a server would close a new connection of this client.
    cause_of_close: &'static str,
    is_logged: AtomicBool,
}

impl Diagnosis {
    pub(crate) fn new(config: &Config) -> Diagnosis {
        let cause_of_close = match config.tls.as_ref().and_then(|tls| tls.cert_file.as_ref()) {
            _ if !config.has_tls_endpoint() => PLAIN_TEXT,
            Some(_) => REFUSED_CERTIFICATE,
            None => NO_CERTIFICATE,
        };
        Diagnosis { cause_of_close, is_logged: AtomicBool::new(false) }
    }

    /// Prints the likely cause of an error as a plain line, once.
    pub(crate) fn log(&self, error: &Error) {
        if let Some(cause) = self.cause(error)
            && !self.is_logged.swap(true, Ordering::Relaxed)
        {
            print_error(&format!("Likely cause: {cause}\n"));
        }
    }

    fn cause(&self, error: &Error) -> Option<&'static str> {
        let text = error.to_string();
        let known = CAUSES.iter().find(|(part, _)| text.contains(part)).map(|(_, cause)| *cause);
        match error {
            Error::Status(Code::Unimplemented, text) if text.is_empty() || text.contains("404") => {
                Some(PEER_PORT)
            }
            Error::Disconnected(_) if !text.contains("timed out") => {
                known.or(Some(self.cause_of_close))
            }
            Error::Unreachable(_) => known,
            _ => None,
        }
    }
}
