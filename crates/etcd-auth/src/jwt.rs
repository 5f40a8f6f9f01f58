//! Signed tokens that contain their user (JSON Web Tokens, RFC 7519).

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::keys::{Scheme, SigningKey, VerifyingKey};
use crate::{Error, Identity, Refusal};

/// The options of signed tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtOptions {
    /// The signature algorithm by its name in the header of a token, such as `RS256` or `EdDSA`.
    pub sign_method: String,
    /// The file of the public key. Not needed if there is a private key.
    pub public_key: Option<PathBuf>,
    /// The file of the private key, or of the secret for HMAC.
    pub private_key: Option<PathBuf>,
    /// How long a token is valid.
    pub ttl: Duration,
}

/// Signs and verifies tokens.
///
/// Members do not store these tokens. A token contains the revision of the store at which it was signed, and
/// requests with it are refused after any change of users or roles.
pub struct Jwt {
    method: String,
    /// `None` on a member that can only verify tokens.
    signing: Option<SigningKey>,
    verifying: VerifyingKey,
    ttl: Duration,
}

impl std::fmt::Debug for Jwt {
    /// Prints the algorithm, but no key.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Jwt").field("method", &self.method).finish_non_exhaustive()
    }
}

#[derive(Serialize)]
struct Header<'h> {
    alg: &'h str,
    typ: &'static str,
}

/// The claims, in the order in which etcd encodes them.
#[derive(Serialize)]
struct Claims<'c> {
    exp: u64,
    revision: u64,
    username: &'c str,
}

impl Jwt {
    /// Reads the keys.
    ///
    /// # Errors
    /// `SignatureMethod`, `MissingKey`, `KeyMismatch`, `KeyFile`, `Key`.
    pub fn open(options: &JwtOptions) -> Result<Jwt, Error> {
        let scheme = Scheme::of(&options.sign_method).ok_or(Error::SignatureMethod)?;
        let private_key = options.private_key.as_deref();
        let signing = private_key.map(|path| SigningKey::read(path, scheme)).transpose()?;
        let public_key = match scheme {
            // HMAC has a single secret key.
            Scheme::Hmac(_) => None,
            _ => options.public_key.as_deref(),
        };
        let public = public_key.map(|path| VerifyingKey::read(path, scheme)).transpose()?;
        let verifying = match (&signing, public) {
            (Some(signing), None) => signing.verifying_key(scheme)?,
            (Some(signing), Some(public)) => {
                let probe = b"a pair of keys";
                if !public.verifies(probe, &signing.sign(probe)?) {
                    return Err(Error::KeyMismatch);
                }
                public
            }
            (None, Some(public)) => public,
            (None, None) => return Err(Error::MissingKey),
        };
        Ok(Jwt { method: options.sign_method.clone(), signing, verifying, ttl: options.ttl })
    }

    /// Creates a token. With an RSA key this takes about a millisecond.
    ///
    /// # Errors
    /// `VerifyOnly` on a member without a private key.
    pub fn sign(&self, identity: &Identity) -> Result<String, Error> {
        self.sign_at(identity, now())
    }

    fn sign_at(&self, identity: &Identity, now: Duration) -> Result<String, Error> {
        let signing = self.signing.as_ref().ok_or(Refusal::VerifyOnly)?;
        let header = Header { alg: &self.method, typ: "JWT" };
        let claims = Claims {
            exp: now.saturating_add(self.ttl).as_secs(),
            revision: identity.revision,
            username: &identity.user,
        };
        let mut token = format!("{}.{}", encode_part(&header), encode_part(&claims));
        let signature = signing.sign(token.as_bytes())?;
        token.push('.');
        BASE64_URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Ok(token)
    }

    /// Verifies a token, and returns its identity.
    ///
    /// # Errors
    /// `InvalidToken` if the signature or the algorithm is wrong, the token has expired, or a claim is
    /// missing. The error does not say which, as that would help an attacker.
    pub fn verify(&self, token: &str) -> Result<Identity, Refusal> {
        self.verify_at(token, now()).ok_or(Refusal::InvalidToken)
    }

    fn verify_at(&self, token: &str, now: Duration) -> Option<Identity> {
        let (message, signature) = token.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        // A token must not choose the algorithm that verifies it.
        let header = decode_part(header)?;
        if header.get("alg")?.as_str()? != self.method {
            return None;
        }
        let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).ok()?;
        if !self.verifying.verifies(message.as_bytes(), &signature) {
            return None;
        }
        let claims = decode_part(claims)?;
        let now = now.as_secs_f64();
        let is_expired = seconds(&claims, "exp")?.is_some_and(|end| now >= end);
        let is_early = seconds(&claims, "nbf")?.is_some_and(|start| now < start);
        if is_expired || is_early {
            return None;
        }
        let user = claims.get("username")?.as_str()?.to_owned();
        let revision = revision(claims.get("revision")?)?;
        Some(Identity { user, revision, keyspace: String::new() })
    }
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn encode_part(content: &impl Serialize) -> String {
    let json = serde_json::to_vec(content).expect("strings and numbers serialize");
    BASE64_URL_SAFE_NO_PAD.encode(json)
}

fn decode_part(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

/// An optional time among the claims. The outer `None` means that it is not a number.
fn seconds(claims: &Map<String, Value>, name: &str) -> Option<Option<f64>> {
    match claims.get(name) {
        None => Some(None),
        Some(value) => value.as_f64().map(Some),
    }
}

/// The revision among the claims. As in etcd's library, any non-negative number is valid.
fn revision(value: &Value) -> Option<u64> {
    if let Some(revision) = value.as_u64() {
        return Some(revision);
    }
    let number = value.as_f64().filter(|number| *number >= 0.0)?;
    // The conversion saturates.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is not below 0"
    )]
    Some(number as u64)
}

#[cfg(test)]
#[path = "jwt_tests.rs"]
mod tests;
