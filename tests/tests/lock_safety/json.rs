//! The JSON gateway implementation of [`Connection`].

use super::connection::{Connection, Failure, Ownership, Primitive, failure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};
use std::time::Duration;

/// An HTTP client. Canceling a call closes its connection.
pub(crate) struct Json {
    client: Client<HttpConnector, Full<Bytes>>,
    url: String,
}

impl Json {
    async fn post(&self, path: &str, body: &Value) -> Result<Value, Failure> {
        let to_failure = |error: &dyn std::error::Error| Failure::Other(error.to_string());
        let request = Request::post(format!("{}/v3/{path}", self.url));
        let request = request.body(Full::from(body.to_string())).expect("a request");
        let response = self.client.request(request).await.map_err(|error| to_failure(&error))?;
        let is_success = response.status().is_success();
        let body =
            response.into_body().collect().await.map_err(|error| to_failure(&error))?.to_bytes();
        let response: Value = serde_json::from_slice(&body).map_err(|error| to_failure(&error))?;
        // A stream reports errors with a successful HTTP status.
        let error = match is_success {
            true => &response["error"],
            false => &response,
        };
        match error["message"].as_str() {
            Some(message) => Err(failure(message)),
            None if is_success => Ok(response),
            None => Err(Failure::Other(response.to_string())),
        }
    }
}

/// Parses a 64-bit number, which the gateway encodes as a string and omits if it is zero.
fn number(value: &Value) -> i64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn encoded(text: &str) -> String {
    STANDARD.encode(text)
}

fn decoded(value: &Value) -> Result<String, Failure> {
    let bytes = value.as_str().and_then(|text| STANDARD.decode(text).ok());
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or_else(|| Failure::Other(format!("{value} is not a key")))
}

impl Connection for Json {
    fn connect_lazy(url: &str) -> Json {
        let client = Client::builder(TokioExecutor::new()).build_http();
        Json { client, url: url.to_owned() }
    }

    async fn grant(&self, ttl_seconds: i64) -> Result<i64, Failure> {
        let response = self.post("lease/grant", &json!({"TTL": ttl_seconds.to_string()})).await?;
        Ok(number(&response["ID"]))
    }

    async fn renew(&self, lease: i64) -> Result<i64, Failure> {
        let response = self.post("lease/keepalive", &json!({"ID": lease.to_string()})).await?;
        match &response["result"]["ID"] {
            id if number(id) == lease => Ok(number(&response["result"]["TTL"])),
            _ => Err(Failure::Other(format!("{response} is not a renewal"))),
        }
    }

    async fn revoke(&self, lease: i64) -> Result<(), Failure> {
        self.post("lease/revoke", &json!({"ID": lease.to_string()})).await.map(drop)
    }

    async fn put(&self, key: &str, lease: i64) -> Result<i64, Failure> {
        let request = json!({"key": encoded(key), "lease": lease.to_string()});
        Ok(number(&self.post("kv/put", &request).await?["header"]["revision"]))
    }

    async fn acquire(
        &self,
        primitive: Primitive,
        queue: &str,
        lease: i64,
        wait_timeout: Duration,
    ) -> Result<Ownership, Failure> {
        let path = match primitive {
            Primitive::Lock => "lock/lock",
            Primitive::Election => "election/campaign",
        };
        let request = json!({"name": encoded(queue), "lease": lease.to_string()});
        let response = tokio::time::timeout(wait_timeout, self.post(path, &request)).await;
        let response = response.map_err(|_| Failure::Timeout)??;
        let (key, revision) = match primitive {
            Primitive::Lock => (&response["key"], &response["header"]["revision"]),
            Primitive::Election => (&response["leader"]["key"], &response["leader"]["rev"]),
        };
        let (key, revision) = (decoded(key)?, number(revision));
        Ok(Ownership { primitive, queue: queue.to_owned(), key, lease, revision })
    }

    async fn release(&self, ownership: &Ownership) -> Result<(), Failure> {
        let key = encoded(&ownership.key);
        let response = match ownership.primitive {
            Primitive::Lock => self.post("lock/unlock", &json!({"key": key})).await?,
            Primitive::Election => {
                let (revision, lease) =
                    (ownership.revision.to_string(), ownership.lease.to_string());
                let name = encoded(&ownership.queue);
                let leader = json!({"name": name, "key": key, "rev": revision, "lease": lease});
                self.post("election/resign", &json!({"leader": leader})).await?
            }
        };
        drop(response);
        Ok(())
    }
}
