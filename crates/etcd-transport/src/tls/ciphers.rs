//! The names of TLS cipher suites.

use rustls::CipherSuite;

use crate::Error;

/// The supported TLS 1.2 suites, by their IANA names and two legacy aliases.
const SUPPORTED: [(&str, CipherSuite); 8] = [
    (
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
];

/// Names that etcd accepts and this crate ignores: suites with known weaknesses (CBC, RC4, 3DES,
/// RSA key exchange), and the TLS 1.3 suites, which are always enabled.
const IGNORED: [&str; 19] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// The supported suites among `names`. Names in [`IGNORED`] are skipped; unknown names fail with
/// etcd's error message.
pub(crate) fn chosen(names: &[String]) -> Result<Vec<CipherSuite>, Error> {
    let mut suites = Vec::new();
    for name in names {
        if let Some((_, suite)) = SUPPORTED.iter().find(|(supported, _)| supported == name) {
            suites.push(*suite);
        } else if !IGNORED.contains(&name.as_str()) {
            return Err(Error::TlsSettings(format!("unexpected TLS cipher suite {name:?}")));
        }
    }
    Ok(suites)
}

/// The unsupported TLS 1.2 suites among `names`.
pub(crate) fn unsupported(names: &[String]) -> Vec<&str> {
    let is_ignored = |name: &&str| IGNORED.contains(name) && name.contains("_WITH_");
    names.iter().map(String::as_str).filter(is_ignored).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str) -> Result<usize, String> {
        chosen(&[name.to_owned()]).map(|suites| suites.len()).map_err(|error| error.to_string())
    }

    #[test]
    fn suite_names_are_selected_ignored_or_rejected() {
        assert_eq!(check("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"), Ok(1));
        assert_eq!(check("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"), Ok(1));
        assert_eq!(check("TLS_RSA_WITH_RC4_128_SHA"), Ok(0));
        assert_eq!(check("NOPE"), Err("unexpected TLS cipher suite \"NOPE\"".to_owned()));
    }

    #[test]
    fn unsupported_suites_are_listed() {
        let names = ["TLS_AES_128_GCM_SHA256", "TLS_RSA_WITH_RC4_128_SHA"].map(str::to_owned);
        assert_eq!(unsupported(&names), ["TLS_RSA_WITH_RC4_128_SHA"]);
    }
}
