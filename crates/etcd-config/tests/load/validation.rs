//! Tests every validation rule and its etcd error message.

use std::time::Duration;

use etcd_config::ServerConfig;
use expect_test::{Expect, expect};

use crate::{load, outcome, with_file};

fn check(args: &[&str], expect: Expect) {
    expect.assert_eq(&outcome(load(args, &[])));
}

#[test]
fn discovery_cannot_fall_back_to_a_proxy() {
    check(
        &["--discovery-fallback=proxy"],
        expect![[r#"
            exit 1
            v2 proxy is deprecated, and --discovery-fallback can't be configured as "proxy"; leave it out
        "#]],
    );
}

#[test]
fn the_cluster_state_in_a_file_must_be_new_or_existing() {
    let output = with_file("initial-cluster-state: old\n", outcome, &[], &[]);
    expect![[r#"
        exit 1
        FILE:1:24: unexpected clusterState "old"; write new or existing
    "#]]
    .assert_eq(&output);
}

#[test]
fn only_zap_is_supported() {
    check(
        &["--logger=capnslog"],
        expect![[r#"
            exit 1
            --logger=capnslog is removed in v3.5; write zap or leave it out
        "#]],
    );
    check(
        &["--logger=log"],
        expect![[r#"
            exit 1
            --logger: unknown logger option "log"; write zap or leave it out
        "#]],
    );
}

#[test]
fn incompatible_log_outputs_are_rejected() {
    check(
        &["--log-outputs=default,stderr"],
        expect![[r#"
            exit 1
            --log-outputs: multi logoutput for "default" is not supported yet; write stderr for default
        "#]],
    );
    check(
        &["--log-outputs=systemd/journal,stderr"],
        expect![[r#"
            exit 1
            running with systemd/journal but other '--log-outputs' values (["stderr" "systemd/journal"]) are configured with 'default'; override 'default' value with something else; write systemd/journal alone
        "#]],
    );
}

#[test]
fn log_rotation_needs_exactly_one_file() {
    check(
        &["--enable-log-rotation"],
        expect![[r#"
            exit 1
            --log-outputs requires a single file path when --log-rotate-config-json is defined; name one file in --log-outputs or leave --enable-log-rotation out
        "#]],
    );
    check(
        &["--enable-log-rotation", "--log-outputs=a.log,b.log"],
        expect![[r#"
            exit 1
            --log-outputs requires a single file path when --log-rotate-config-json is defined; name one file in --log-outputs or leave --enable-log-rotation out
        "#]],
    );
    check(
        &["--enable-log-rotation", "--log-outputs=a.log"],
        expect![[r#"
            enable-log-rotation: true
            log-outputs: [{"file":"a.log"}]
        "#]],
    );
    for json in ["{", "{\"maxsize\": \"x\"}"] {
        let args =
            ["--enable-log-rotation", "--log-outputs=a.log", "--log-rotation-config-json", json];
        let output = outcome(load(&args, &[]));
        assert!(output.contains("log rotation config: "), "{output}");
    }
    check(
        &["--log-rotation-config-json={"],
        expect![[r#"
            log-rotation-config-json: "{"
        "#]],
    );
}

#[test]
fn log_format_and_level_must_be_known_values() {
    check(
        &["--log-format=xml", "--log-level=loud"],
        expect![[r#"
            exit 1
            --log-format: unknown log format: xml, supported values json, console
            --log-level: unrecognized level: "loud"; write debug, info, warn, error, panic or fatal
        "#]],
    );
    check(
        &["--log-format=console", "--log-level=DEBUG"],
        expect![[r#"
            log-format: "console"
            log-level: "debug"
        "#]],
    );
}

#[test]
fn listeners_need_an_address() {
    check(
        &[
            "--listen-peer-urls=http://example.com:1",
            "--listen-client-urls=http://:2379,unix://localhost:1,http://[::]:1",
            "--advertise-client-urls=http://a:1",
            "--listen-client-http-urls=http://h:1",
            "--listen-metrics-urls=http://m:1",
        ],
        expect![[r#"
            exit 1
            --listen-peer-urls: expected IP in URL for binding (http://example.com:1); write an IP address, 0.0.0.0 for all of them, or localhost
            --listen-client-urls: expected IP in URL for binding (http://:2379); write an IP address, 0.0.0.0 for all of them, or localhost
            --listen-client-http-urls: expected IP in URL for binding (http://h:1); write an IP address, 0.0.0.0 for all of them, or localhost
            --listen-metrics-urls: expected IP in URL for binding (http://m:1); write an IP address, 0.0.0.0 for all of them, or localhost
        "#]],
    );
}

#[test]
fn advertised_urls_need_a_host() {
    check(
        &["--initial-advertise-peer-urls=http://:1", "--advertise-client-urls=http://:2,unix:/s"],
        expect![[r#"
            exit 1
            --initial-advertise-peer-urls "http://:1" must be "host:port" (unexpected empty host (http://:1)); name the host at which others reach this member
            --advertise-client-urls "http://:2,unix:/s" must be in the format "host:port", "unix:/path/to/socket" or "unixs:/path/to/socket" (unexpected empty host (http://:2)); name the host at which others reach this member
        "#]],
    );
}

#[test]
fn bootstrap_methods_are_mutually_exclusive() {
    check(
        &["--initial-cluster=a=http://a:1", "--discovery-srv=example.com"],
        expect![[r#"
            exit 1
            --discovery-srv: multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery-endpoints" or "discovery-srv"; here initial-cluster and discovery-srv are set
        "#]],
    );
}

#[test]
fn discovery_needs_a_token_and_endpoints() {
    check(
        &["--discovery-token=t"],
        expect![[r#"
            exit 1
            both --discovery-token and --discovery-endpoints must be set; give --discovery-endpoints too
        "#]],
    );
    check(
        &["--discovery-endpoints=http://a:1"],
        expect![[r#"
            exit 1
            both --discovery-token and --discovery-endpoints must be set; give --discovery-token too
        "#]],
    );
    check(
        &["--discovery-token=t", "--discovery-endpoints=http://a:1,,"],
        expect![[r#"
            exit 1
            --discovery-endpoints must not contain empty endpoints; remove the extra comma
        "#]],
    );
}

#[test]
fn the_election_timeout_spans_at_least_five_heartbeats() {
    check(
        &["--heartbeat-interval=0", "--election-timeout=0"],
        expect![[r#"
            exit 1
            --heartbeat-interval must be >0 (set to 0ms); write a number of milliseconds
            --election-timeout must be >0 (set to 0ms); write a number of milliseconds
        "#]],
    );
    check(
        &["--heartbeat-interval=300"],
        expect![[r#"
            exit 1
            --election-timeout[1000ms] should be at least as 5 times as --heartbeat-interval[300ms]; raise --election-timeout to 1500 or lower the interval
        "#]],
    );
    check(
        &["--election-timeout=499"],
        expect![[r#"
            exit 1
            --election-timeout[499ms] should be at least as 5 times as --heartbeat-interval[100ms]; raise --election-timeout to 500 or lower the interval
        "#]],
    );
    check(
        &["--election-timeout=50001"],
        expect![[r#"
            exit 1
            --election-timeout[50001ms] is too long, and should be set less than 50000ms; lower it
        "#]],
    );
    check(
        &["--election-timeout=500"],
        expect![[r#"
            election-timeout: "500ms"
        "#]],
    );
}

#[test]
fn explicit_client_listeners_must_be_advertised() {
    check(
        &["--listen-client-urls=http://127.0.0.1:1"],
        expect![[r#"
            exit 1
            --advertise-client-urls is required when --listen-client-urls is set explicitly; set it to the URLs at which clients reach this member
        "#]],
    );
}

#[test]
fn automatic_compaction_counts_time_or_revisions() {
    check(
        &["--auto-compaction-mode="],
        expect![[r#"
            exit 1
            --auto-compaction-mode: undefined auto-compaction-mode; write periodic or revision
        "#]],
    );
    check(
        &["--auto-compaction-mode=daily"],
        expect![[r#"
            exit 1
            --auto-compaction-mode: unknown auto-compaction-mode "daily"; write periodic or revision
        "#]],
    );
    check(
        &["--auto-compaction-retention=-1"],
        expect![[r#"
            exit 1
            --auto-compaction-retention: error parsing CompactionRetention: time: missing unit in duration "-1"; write a whole number or a duration such as 90m
        "#]],
    );
}

#[test]
fn the_sampling_rate_is_between_zero_and_a_million() {
    let rate = "--distributed-tracing-sampling-rate";
    check(
        &["--enable-distributed-tracing", rate, "-1"],
        expect![[r#"
            exit 1
            --distributed-tracing-sampling-rate: distributed tracing configurition is not valid: (tracing sampling rate must be positive); write how many of a million are traced
        "#]],
    );
    check(
        &["--enable-distributed-tracing", rate, "1000001"],
        expect![[r#"
            exit 1
            --distributed-tracing-sampling-rate: distributed tracing configurition is not valid: (tracing sampling rate must be less than 1000000); write how many of a million are traced
        "#]],
    );
    check(
        &[rate, "-1"],
        expect![[r#"
            distributed-tracing-sampling-rate: -1
        "#]],
    );
}

#[test]
fn persisting_lease_checkpoints_requires_enabling_them() {
    check(
        &["--feature-gates=LeaseCheckpointPersist=true"],
        expect![[r#"
            exit 1
            --feature-gates: enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint; add LeaseCheckpoint=true
        "#]],
    );
}

#[test]
fn the_hash_check_interval_must_be_positive() {
    check(
        &["--compact-hash-check-time=0"],
        expect![[r#"
            exit 1
            --compact-hash-check-time must be >0 (set to 0s); write a duration such as 1m
        "#]],
    );
    check(
        &["--compact-hash-check-time=-1m"],
        expect![[r#"
            exit 1
            --compact-hash-check-time must be >0 (set to -1m0s); write a duration such as 1m
        "#]],
    );
}

#[test]
fn tls_versions_and_cipher_suites_are_validated() {
    check(
        &["--tls-min-version=TLS1.1", "--tls-max-version=x"],
        expect![[r#"
            exit 1
            --tls-min-version: unexpected TLS version "TLS1.1" (must be one of: TLS1.2, TLS1.3); write one of them or leave it out
            --tls-max-version: unexpected TLS version "x" (must be one of: TLS1.2, TLS1.3); write one of them or leave it out
        "#]],
    );
    check(
        &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
        expect![[r#"
            exit 1
            --tls-max-version: min version (TLS1.3) is greater than max version (TLS1.2); raise it or leave it out
        "#]],
    );
    check(
        &["--tls-min-version=TLS1.3", "--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA"],
        expect![[r#"
            exit 1
            --cipher-suites: cipher suites cannot be configured when only TLS1.3 is enabled; leave them out
        "#]],
    );
    check(
        &["--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA,TLS_NOPE"],
        expect![[r#"
            exit 1
            --cipher-suites: unexpected TLS cipher suite "TLS_NOPE"; write names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
        "#]],
    );
    check(
        &["--tls-min-version=", "--tls-max-version=TLS1.3"],
        expect![[r#"
            tls-max-version: "TLS1.3"
            tls-min-version: ""
        "#]],
    );
}

#[test]
fn a_certificate_needs_its_key() {
    check(
        &["--peer-cert-file=c"],
        expect![[r#"
            exit 1
            --peer-cert-file: KeyFile and CertFile must both be present[key: , cert: c]; give --peer-key-file too
        "#]],
    );
    check(
        &["--peer-client-key-file=k", "--peer-auto-tls"],
        expect![[r#"
            exit 1
            --peer-client-key-file: ClientKeyFile and ClientCertFile must both be present or both absent: key: k, cert: ]; give --peer-client-cert-file too
        "#]],
    );
    check(
        &["--cert-file=c"],
        expect![[r#"
            client-transport-security.cert-file: "c"
        "#]],
    );
    check(
        &[
            "--key-file=k",
            "--listen-client-urls=https://127.0.0.1:1",
            "--advertise-client-urls=https://a:1",
        ],
        expect![[r#"
            exit 1
            --key-file: KeyFile and CertFile must both be present[key: k, cert: ]; give --cert-file too
        "#]],
    );
}

#[test]
fn allowed_common_names_and_host_names_are_mutually_exclusive() {
    check(
        &["--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b,c", "--peer-auto-tls"],
        expect![[r#"
            exit 1
            --peer-cert-allowed-hostname: AllowedCNs and AllowedHostnames are mutually exclusive (cns=["a"], hostnames=["b" "c"]); leave one of the two out
        "#]],
    );
}

#[test]
fn tls_listeners_need_a_certificate() {
    check(
        &[
            "--listen-peer-urls=https://127.0.0.1:1",
            "--listen-client-urls=https://127.0.0.1:2",
            "--advertise-client-urls=https://a:2",
            "--listen-client-http-urls=unixs:/s",
            "--listen-metrics-urls=https://127.0.0.1:3",
        ],
        expect![[r#"
            exit 1
            --listen-peer-urls: cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented; give --peer-cert-file and --peer-key-file or --peer-auto-tls
            --listen-client-urls: TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:2 with HTTPS scheme; give --cert-file and --key-file or --auto-tls
            --listen-client-http-urls: TLS key/cert (--cert-file, --key-file) must be provided for client url unixs:/s with HTTPS scheme; give --cert-file and --key-file or --auto-tls
            --listen-metrics-urls: client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url; give --cert-file and --key-file or --auto-tls
        "#]],
    );
    check(
        &["--listen-peer-urls=https://127.0.0.1:1", "--peer-auto-tls"],
        expect![[r#"
            listen-peer-urls: ["https://127.0.0.1:1"]
            peer-transport-security.auto-tls: true
        "#]],
    );
}

#[test]
fn grpc_and_http_only_listeners_cannot_share_an_address() {
    check(
        &[
            "--listen-client-http-urls=http://127.0.0.1:1",
            "--listen-client-urls=http://127.0.0.1:1",
            "--advertise-client-urls=http://a:1",
        ],
        expect![[r#"
            exit 1
            cannot bind both --listen-client-urls and --listen-client-http-urls on the same url http://127.0.0.1:1; give each its own port
        "#]],
    );
}

#[test]
fn the_validity_of_a_generated_certificate_must_be_positive() {
    check(
        &["--auto-tls", "--self-signed-cert-validity=0"],
        expect![[r#"
            exit 1
            --self-signed-cert-validity: selfSignedCertValidity is invalid,it should be greater than 0; write a number of years
        "#]],
    );
    check(
        &["--auto-tls", "--self-signed-cert-validity=0", "--cert-file=c", "--key-file=k"],
        expect![[r#"
            client-transport-security.auto-tls: true
            client-transport-security.cert-file: "c"
            client-transport-security.key-file: "k"
            self-signed-cert-validity: 0
        "#]],
    );
}

#[test]
fn a_token_has_valid_options() {
    check(
        &["--auth-token=paper"],
        expect![[r#"
            exit 1
            --auth-token: auth: invalid auth options; write simple, or jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m
        "#]],
    );
    check(
        &["--auth-token=jwt,sign-method=none"],
        expect![[r#"
            exit 1
            --auth-token: auth: invalid auth options; write simple, or jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m
        "#]],
    );
}

#[test]
fn all_errors_are_reported_at_once_in_etcds_order() {
    check(
        &["--auth-token=paper", "--tls-max-version=x", "--log-format=xml", "--logger=log"],
        expect![[r#"
            exit 1
            --logger: unknown logger option "log"; write zap or leave it out
            --log-format: unknown log format: xml, supported values json, console
            --tls-max-version: unexpected TLS version "x" (must be one of: TLS1.2, TLS1.3); write one of them or leave it out
            --auth-token: auth: invalid auth options; write simple, or jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m
        "#]],
    );
}

#[test]
fn fields_that_a_program_has_set_are_checked_as_flags_are() {
    type Change = fn(&mut ServerConfig);
    let cases: [(&str, Change); 9] = [
        ("--heartbeat-interval=0", |it| it.member.heartbeat_interval = Duration::ZERO),
        ("--election-timeout=400", |it| it.member.election_timeout = Duration::from_millis(400)),
        ("--compact-hash-check-time=0s", |it| it.tuning.compact_hash_check_time = Duration::ZERO),
        ("--memory-limit=1MiB", |it| it.limits.memory_limit = 1 << 20),
        ("--cipher-suites=none", |it| it.security.cipher_suites = vec!["none".to_owned()]),
        ("--peer-cert-file=a.pem", |it| it.security.peer.cert_file = Some("a.pem".into())),
        ("--discovery-token=t", |it| it.discovery.discovery_token = "t".to_owned()),
        ("--listen-peer-urls=http://a.example:1", |it| {
            it.member.listen_peer_urls = vec!["http://a.example:1".parse().expect("a URL")];
        }),
        ("--feature-gates=LeaseCheckpointPersist=true", |it| {
            it.member.feature_gates.lease_checkpoint_persist = true;
        }),
    ];
    let first = |error: etcd_config::Error| error.diagnostics()[0].message.clone();
    for (flag, change) in cases {
        let mut config = ServerConfig::default();
        change(&mut config);
        let expected = first(ServerConfig::from_flags([flag]).expect_err(flag));
        assert_eq!(first(config.check().expect_err(flag)), expected);
    }
}

#[test]
fn a_loaded_configuration_passes_the_checks_again() {
    for flags in [
        "--name=a --heartbeat-interval=10000 --election-timeout=50000 --memory-limit=128MiB",
        "--discovery-srv=example.com --auto-compaction-mode=revision --auto-compaction-retention=7",
        "--discovery-token=t --discovery-endpoints=a:1,b:2 --auth-token= --log-outputs=a,stderr",
        "--listen-peer-urls=https://[::]:1,unix://a:1 --peer-auto-tls --tls-min-version=TLS1.3",
        "--listen-metrics-urls=https://0.0.0.0:1 --cert-file=a --key-file=b --feature-gates=AllAlpha=true",
    ] {
        let config = ServerConfig::from_flags(flags.split(' ')).expect(flags);
        config.check().expect(flags);
    }
}
