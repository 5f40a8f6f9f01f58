//! The DNS SRV records that name the members of a cluster.

use std::io;

use hickory_proto::rr::{Name, RData, RecordType};

use crate::query::query;
use crate::resolv_conf::ResolvConf;

/// There are no records, or DNS does not answer.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// One SRV record. Records sort by priority.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    /// Records with the lowest priority are used first (RFC 2782).
    pub priority: u16,
    /// The target, with its final dot.
    pub host: String,
    /// The port at the target.
    pub port: u16,
    /// The share of connections among the records of one priority.
    pub weight: u16,
    /// The URL scheme of the service that this record belongs to.
    pub scheme: &'static str,
}

impl Record {
    /// The URL, without the final dot of its host.
    pub fn url(&self) -> String {
        format!("{}://{}:{}", self.scheme, self.host.trim_end_matches('.'), self.port)
    }
}

/// A service that SRV records can list.
#[derive(Debug)]
pub struct Service {
    /// Such as `etcd-server-ssl`.
    pub name: String,
    scheme: &'static str,
}

impl Service {
    /// The variants of `etcd-server` or `etcd-client`: first with TLS, then without. A `suffix`
    /// selects one of several clusters in a domain.
    pub fn variants(base: &str, suffix: &str) -> [Service; 2] {
        let dash = if suffix.is_empty() { "" } else { "-" };
        [("https", "-ssl"), ("http", "")]
            .map(|(scheme, ssl)| Service { name: format!("{base}{ssl}{dash}{suffix}"), scheme })
    }

    /// The sorted records. The search list of resolv.conf applies unless `domain` ends in a dot.
    ///
    /// # Errors
    /// The lookup fails or finds nothing.
    pub async fn look_up(&self, domain: &str) -> Result<Vec<Record>, Error> {
        let name = format!("_{}._tcp.{domain}", self.name);
        let failed = |error: io::Error| Error(format!("lookup {name}: {error}"));
        let relative = name.clone();
        let search = tokio::task::spawn_blocking(move || {
            let conf = ResolvConf::read();
            conf.search(&relative, |absolute| {
                query(&conf, Name::from_ascii(absolute).map_err(io::Error::other)?, RecordType::SRV)
            })
        });
        let found = search.await.unwrap_or_else(|error| Err(error.into())).map_err(failed)?;
        let records = found.iter().filter_map(|record| {
            let RData::SRV(srv) = record else { return None };
            let (host, scheme) = (srv.target.to_ascii(), self.scheme);
            Some(Record {
                priority: srv.priority,
                host,
                port: srv.port,
                weight: srv.weight,
                scheme,
            })
        });
        let mut records: Vec<_> = records.collect();
        records.sort();
        Ok(records)
    }
}

/// The records of a cluster's client URLs, those with TLS first.
///
/// # Errors
/// The lookups of both variants fail.
pub async fn clients(domain: &str, suffix: &str) -> Result<Vec<Record>, Error> {
    let [secure, insecure] = Service::variants("etcd-client", suffix);
    match [secure.look_up(domain).await, insecure.look_up(domain).await] {
        [Err(secure), Err(insecure)] => Err(Error(format!("{secure} and {insecure}"))),
        results => Ok(results.into_iter().flatten().flatten().collect()),
    }
}
