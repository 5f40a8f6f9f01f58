//! Every listener and RPC enforces the access rules that `deploy/manual/security.md` documents.

use etcd_proto::healthpb::HealthCheckRequest;
use etcd_proto::healthpb::health_client::HealthClient;
use etcd_test_certificates::{Authority, Identity};
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Member, ports};
use etcd_transport::{DialOptions, Dialer, Tls};
use tonic::transport::Channel;

use super::calls::{CallResult, Calls};
use super::fixture::{Fixture, jwt};
use super::security_doc::{self, CLIENTS, METRICS, PEERS, Route};
use super::{DENIED, EMPTY, INVALID, assert_all_rejected};

/// Calls that need fewer permissions than their RPC does in general, as the other tests show.
const ANONYMOUS_CALLS: &[&str] = &["empty Txn"];
const ANY_USER_CALLS: &[&str] = &["empty Txn", "Alarm get", "UserGet of oneself"];

/// A member whose listeners all require client certificates, plus a plaintext one for the setup.
struct Listeners {
    fixture: Fixture,
    urls: [(&'static str, String); 3],
    trusted: Authority,
    untrusted: Authority,
}

impl Listeners {
    fn start(auth_token: &str) -> Listeners {
        let url = || format!("https://127.0.0.1:{}", ports::free());
        let urls = [(CLIENTS, url()), (METRICS, url()), (PEERS, url())];
        let mut authorities = None;
        let fixture = Fixture::start_with(|member, home| {
            let trusted = Authority::new(home, "trusted");
            set_up(member, &urls, &trusted);
            let (flag, value) = auth_token.split_once('=').expect("a flag with a value");
            member.set_flag(flag, value);
            authorities = Some((trusted, Authority::new(home, "strange")));
        });
        let (trusted, untrusted) = authorities.expect("the member was prepared");
        Listeners { fixture, urls, trusted, untrusted }
    }

    fn url(&self, listener: &str) -> &str {
        let found = self.urls.iter().find(|(name, _)| *name == listener);
        &found.expect("a documented listener").1
    }

    fn dialer(&self, presented: Option<&Identity>) -> Dialer {
        let tls = Tls {
            cert_file: presented.map(|identity| identity.certificate.clone()),
            key_file: presented.map(|identity| identity.key.clone()),
            trusted_ca_file: Some(self.trusted.file()),
            ..Tls::default()
        };
        let tls = Some(tls.client().expect("good files"));
        Dialer::new(DialOptions { tls, connect_timeout: PATIENCE, ..DialOptions::default() })
    }

    /// Returns the HTTP status of a GET, or `None` if the connection is rejected.
    fn http_status(&self, dialer: &Dialer, route: &Route) -> Option<u16> {
        let path = route.path.replace(['{', '}', '*'], "");
        let request = dialer.get(self.url(route.listener), &path, PATIENCE);
        self.fixture.block_on(request).ok().map(|response| response.status().as_u16())
    }

    fn channel(&self, dialer: &Dialer) -> Channel {
        let url = self.url(CLIENTS);
        self.fixture.block_on(async { dialer.channel(&[url]) }).expect("a good URL")
    }

    fn call_all(&self, channel: &Channel, token: Option<&str>) -> Vec<(&'static str, CallResult)> {
        self.fixture.block_on(Calls::new(channel, token).all())
    }
}

fn set_up(member: &mut Member, urls: &[(&str, String); 3], trusted: &Authority) {
    let [(_, clients), (_, metrics), (_, peers)] = urls;
    let presented = trusted.issue("member", &["127.0.0.1"]);
    let plain = member.client_url.clone();
    member.set_flag("--listen-client-urls", &format!("{plain},{clients}"));
    member.set_flag("--listen-metrics-urls", metrics);
    member.set_flag("--listen-peer-urls", peers);
    member.set_flag("--initial-advertise-peer-urls", peers);
    member.set_flag("--initial-cluster", &format!("alone={peers}"));
    for (flag, file) in [
        ("cert-file", &presented.certificate),
        ("key-file", &presented.key),
        ("trusted-ca-file", &trusted.file()),
    ] {
        let file = file.display().to_string();
        member.set_flag(&format!("--{flag}"), &file);
        member.set_flag(&format!("--peer-{flag}"), &file);
    }
}

/// Returns who may make a call according to `security.md`. Skips the health service, whose method
/// names collide with those of other services.
fn allowed_callers(routes: &[Route], name: &str) -> Option<&'static str> {
    let matches_name = |route: &&Route| {
        let (service, method) = route.path.rsplit_once('/').expect("a path");
        service != "/grpc.health.v1.Health" && name.split(' ').any(|word| word == method)
    };
    routes
        .iter()
        .filter(|route| route.allowed_callers.is_some())
        .find(matches_name)?
        .allowed_callers
}

/// Returns the names of the calls that one of `callers` may make, plus the `harmless` ones.
fn open_to(
    callers: &[&str],
    harmless: &[&'static str],
    routes: &[Route],
    results: &[(&'static str, CallResult)],
) -> Vec<&'static str> {
    let names = results.iter().map(|(name, _)| *name);
    let is_open = |name: &&str| {
        let allowed =
            allowed_callers(routes, name).unwrap_or_else(|| panic!("{name} is not in security.md"));
        callers.contains(&allowed.split([';', ',']).next().unwrap_or_default())
            || harmless.contains(name)
    };
    names.filter(is_open).collect()
}

#[test]
fn access_matches_the_security_doc() {
    let routes = security_doc::routes();
    let keys = jwt::Keys::new();
    let listeners = Listeners::start(&keys.flag("ttl=600s"));
    let fixture = &listeners.fixture;
    let root = fixture.root.clone();
    let before = fixture.fingerprint();

    let untrusted_identity = listeners.untrusted.issue("root", &["127.0.0.1"]);
    for presented in [None, Some(&untrusted_identity)] {
        let dialer = listeners.dialer(presented);
        for route in &routes {
            let status = listeners.http_status(&dialer, route);
            assert_eq!(status, None, "{route:?} answers {presented:?}");
        }
        let results = listeners.call_all(&listeners.channel(&dialer), Some(&root));
        for (name, response) in results {
            let Err((_, text)) = response else { panic!("{name} answers {presented:?}") };
            // The connection failed before the server handled the call.
            assert!(!text.contains("etcdserver"), "{name}: {text}");
        }
    }

    let known = listeners.trusted.issue("somebody", &["127.0.0.1"]);
    let dialer = listeners.dialer(Some(&known));
    for (listener, path) in [(CLIENTS, "/version"), (METRICS, "/metrics"), (PEERS, "/members")] {
        let route = Route { listener, path: path.to_owned(), allowed_callers: None };
        assert_eq!(listeners.http_status(&dialer, &route), Some(200), "{route:?}");
    }
    let channel = listeners.channel(&dialer);
    let mut health = HealthClient::new(channel.clone());
    fixture.block_on(health.check(HealthCheckRequest::default())).expect("it needs no token");

    let results = listeners.call_all(&channel, None);
    for call in routes.iter().filter(|route| route.allowed_callers.is_some()) {
        let method = call.path.rsplit('/').next().unwrap_or_default();
        let is_made = results.iter().any(|(name, _)| name.split(' ').any(|word| word == method));
        // The logins and the health check above stand for these methods.
        let is_made = is_made || ["Authenticate", "Check", "List"].contains(&method);
        assert!(is_made, "no test makes the call {}", call.path);
    }
    let open = open_to(&["anybody"], ANONYMOUS_CALLS, &routes, &results);
    assert_all_rejected(&results, &open, &[EMPTY]);

    let expired = keys.sign(&jwt::claims("root", fixture.auth_revision(), -1));
    assert_all_rejected(&listeners.call_all(&channel, Some(&expired)), &[], &[INVALID]);

    let poor = fixture.login("poor", "poor");
    let results = listeners.call_all(&channel, Some(&poor));
    let open = open_to(&["anybody", "any user"], ANY_USER_CALLS, &routes, &results);
    assert_all_rejected(&results, &open, &[DENIED]);

    assert_eq!(fixture.fingerprint(), before);
}
