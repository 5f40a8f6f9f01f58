//! Exposes when the certificates of this member expire.

use etcd_transport::{ClientTls, ServerTls};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry};

use crate::tls::TlsConfigs;

pub(crate) struct CertificateMetrics {
    client: Option<ServerTls>,
    peer: Option<ServerTls>,
    dialer: ClientTls,
    expiry: IntGaugeVec,
}

impl CertificateMetrics {
    pub(crate) fn new(tls: &TlsConfigs) -> CertificateMetrics {
        let options = Opts::new(
            "etcd_tls_certificate_expiration_timestamp_seconds",
            "When the first certificate of a TLS file in use expires, in Unix time.",
        );
        CertificateMetrics {
            client: tls.client.clone(),
            peer: tls.peer.clone(),
            dialer: tls.dialer.clone(),
            expiry: IntGaugeVec::new(options, &["file"]).expect("the names are valid"),
        }
    }

    pub(crate) fn register(self, registry: &Registry) {
        registry.register(Box::new(self)).expect("it is registered once");
    }
}

impl Collector for CertificateMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.expiry.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let [client, peer] =
            [&self.client, &self.peer].map(|tls| tls.as_ref().map(ServerTls::expiry));
        let dialer = self.dialer.expiry();
        for (file, seconds) in [
            ("cert-file", client.and_then(|client| client.certificate)),
            ("trusted-ca-file", client.and_then(|client| client.authority)),
            ("peer-cert-file", peer.and_then(|peer| peer.certificate)),
            ("peer-client-cert-file", dialer.certificate),
            ("peer-trusted-ca-file", dialer.authority),
        ] {
            if let Some(seconds) = seconds {
                self.expiry.with_label_values(&[file]).set(seconds);
            }
        }
        self.expiry.collect()
    }
}
