//! Metadata of the connection on which a request arrived.

use std::sync::{Arc, Mutex};

use crate::{Ledger, Remote, TlsInfo, Usage};

/// The connection on which a request arrived. Every request has it as an extension.
///
/// It is cheap to clone.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Connection {
    /// The address of the client.
    pub remote: Remote,
    /// The listen URL, as configured, that accepted the connection.
    pub listener: Arc<str>,
    /// The client's identity from the TLS handshake; `None` without TLS.
    pub tls: Option<Arc<TlsInfo>>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    address: String,
    last_user: Mutex<String>,
    usage: Option<Usage>,
}

impl Connection {
    pub(crate) fn new(
        remote: Remote,
        listener: Arc<str>,
        tls: Option<TlsInfo>,
        ledger: Option<&Ledger>,
    ) -> Connection {
        let name = tls.as_ref().and_then(|tls| tls.common_name.clone()).unwrap_or_default();
        let address = remote.socket_address().map(|it| it.to_string()).unwrap_or_default();
        let usage = ledger.map(|ledger| ledger.open(remote, tls.as_ref()));
        let shared = Arc::new(Shared { address, last_user: name.into(), usage });
        Connection { remote, listener, tls: tls.map(Arc::new), shared }
    }

    /// The client's address and port, formatted once for all requests; empty on a Unix socket.
    pub fn address(&self) -> &str {
        &self.shared.address
    }

    /// The counters of this connection, if its listener has a [`Ledger`].
    pub fn usage(&self) -> Option<&Usage> {
        self.shared.usage.as_ref()
    }

    /// Records the user of a request. If this connection reaches a limit, the log names the last
    /// recorded user.
    pub fn note_user(&self, user: &str) {
        if let Ok(mut last) = self.shared.last_user.lock() {
            user.clone_into(&mut last);
        }
    }

    /// The last user that was noted, else the common name of the certificate, else nothing.
    pub(crate) fn last_user(&self) -> String {
        self.shared.last_user.lock().map(|user| user.clone()).unwrap_or_default()
    }
}
