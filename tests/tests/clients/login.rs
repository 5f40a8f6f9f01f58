//! A user logs in with a password, and its library reports the same errors on both servers.

use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;
use etcd_test_certificates::{Authority, Side as Usage};
use etcd_tests::drivers::Library;
use etcd_tests::{Cluster, ClusterConfig, http_client, ports};
use serde_json::{Value, json};

use super::comparison::{Case, USER, compare, login, tls_files};

const PASSWORD: &str = USER;

pub(super) fn a_user_logs_in_over_mutual_tls(case: Case) {
    let answer = compare(case, |side| {
        let mut cluster = side.prepare(&ClusterConfig::loopback(1).client_tls());
        let mut variables = issue_certificates(&mut cluster, case.library);
        variables.extend(login(PASSWORD));
        match side.has_keyspace() {
            true => side.start(&mut cluster),
            false => start_with_users(&mut cluster),
        }
        let mut driver = side.driver(&cluster, "user", &variables);
        driver.run(&format!("connect {}", cluster.members[0].advertised_url));
        driver.run("put /key value");
        driver.call("get /key")
    });
    assert_eq!(answer, "ok value");
}

pub(super) fn a_user_is_refused_alike(case: Case) {
    let [forbidden, _, wrong_password] = compare(case, |side| {
        let config = ClusterConfig::loopback(1);
        // eetcd asks for the status before it logs in, so it needs a certificate with a name.
        let has_tls = case.library == Library::Eetcd;
        let mut cluster = side.prepare(&if has_tls { config.client_tls() } else { config });
        let mut json_url = cluster.members[0].client_url.clone();
        let mut tls = Vec::new();
        if has_tls {
            tls = issue_certificates(&mut cluster, case.library);
            // It crashes at each error from a TLS listener of etcd that also serves JSON.
            json_url = format!("http://127.0.0.1:{}", ports::free());
            cluster.members[0].set_flag("--listen-client-http-urls", &json_url);
        }
        start_with_users(&mut cluster);
        let url = &cluster.members[0].advertised_url;
        let connect = format!("connect {url}");
        let start =
            |name, password| side.driver(&cluster, name, &[&tls[..], &login(password)].concat());

        let mut driver = start("user", PASSWORD);
        driver.run(&connect);
        driver.run("put /key value");
        let forbidden = driver.call("put forbidden value");
        invalidate_tokens(&json_url);
        // Most libraries log in again.
        let old_token = driver.call("get /key");

        let mut driver = start("stranger", "wrong");
        let connected = driver.call(&connect);
        // Some libraries log in only at their first call.
        let wrong_password = if connected == "ok" { driver.call("get /key") } else { connected };
        let port = url.rsplit(':').next().expect("a port");
        [forbidden, old_token, wrong_password].map(|answer| answer.replace(port, "PORT"))
    });
    assert!(forbidden.contains("etcdserver: permission denied"), "{forbidden}");
    assert!(wrong_password.starts_with("error"), "{wrong_password}");
}

/// Issues certificates to the member and a client, and returns the driver's variables for TLS.
fn issue_certificates(cluster: &mut Cluster, library: Library) -> Vec<(&'static str, String)> {
    let authority = Authority::new(cluster.home.path(), "clients");
    // etcd's JSON API refuses a certificate with a common name.
    let name = if library == Library::Patroni { "" } else { "client" };
    let identity = authority.issue_to("client", name, Usage::Client, &[]);
    let server = authority.issue_to("server", "member", Usage::Server, &["127.0.0.1", "localhost"]);
    for (flag, file) in [
        ("--cert-file", server.certificate),
        ("--key-file", server.key),
        ("--trusted-ca-file", authority.file()),
    ] {
        cluster.members[0].set_flag(flag, &file.display().to_string());
    }
    tls_files(&authority.file(), &identity.certificate, &identity.key)
}

fn start_with_users(cluster: &mut Cluster) {
    cluster.members[0].set_flag("--bcrypt-cost", "4");
    let client = cluster.members[0].start_serving();
    let keys =
        Permission { perm_type: Type::Readwrite.into(), key: "/".into(), range_end: "0".into() };
    for name in ["root", USER] {
        client.add_user(name, PASSWORD).expect("a user");
        client.add_role(name, keys.clone()).expect("a role");
        client.grant_role(name, name).expect("a grant");
    }
    client.enable_auth().expect("authentication");
}

/// Sets the user's password again, which ends its tokens as their expiry would.
fn invalidate_tokens(json_url: &str) {
    let post = |path: &str, name: &str, headers: &[(&str, &str)]| {
        let body = json!({"name": name, "password": PASSWORD}).to_string();
        let url = format!("{json_url}/v3/auth/{path}");
        let response =
            http_client::send("POST", &url, headers, body.as_bytes()).expect("a response");
        assert_eq!(response.status, 200, "{}", response.body);
        serde_json::from_str::<Value>(&response.body).expect("JSON")
    };
    let login = post("authenticate", "root", &[]);
    post("user/changepw", USER, &[("authorization", login["token"].as_str().expect("a token"))]);
}
