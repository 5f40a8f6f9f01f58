//! The global flags, and the client and printer that they configure.

use std::path::PathBuf;

use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs, print_error, quote};
use etcd_client_core::Client;
use etcd_client_core::config::{Config, Credentials};
use etcd_client_core::method::Unary;
use etcd_transport::{ServerVerification, Tls};

use crate::output::{Printer, Report};
use crate::terminal::{MAX_INPUT_BYTES, ask_password};
use crate::{Result, context, environment};

/// The flags that every command inherits.
pub const GLOBAL_FLAGS: &[Flag] = &[
    Flag::new(
        "auth-jwt-token",
        Kind::Text,
        "",
        "JWT token used for authentication (if this option is used, --user and --password should \
         not be set)",
    ),
    Flag::new(
        "cacert",
        Kind::Text,
        "",
        "verify certificates of TLS-enabled secure servers using this CA bundle",
    ),
    Flag::new("cert", Kind::Text, "", "identify secure client using this TLS certificate file"),
    Flag::new(
        "command-timeout",
        Kind::Duration,
        "5s",
        "timeout for short running command (excluding dial timeout)",
    ),
    context::FLAG,
    Flag::new("debug", Kind::Bool, "false", "enable client-side debug logging"),
    Flag::new("dial-timeout", Kind::Duration, "2s", "dial timeout for client connections"),
    Flag::new(
        "discovery-srv",
        Kind::Text,
        "",
        "domain name to query for SRV records describing cluster endpoints",
    )
    .shorthand('d'),
    Flag::new(
        "discovery-srv-name",
        Kind::Text,
        "",
        "service name to query when using DNS discovery",
    ),
    Flag::new("endpoints", Kind::List, "127.0.0.1:2379", "gRPC endpoints"),
    Flag::new("hex", Kind::Bool, "false", "print byte strings as hex encoded strings"),
    Flag::new(
        "insecure-discovery",
        Kind::Bool,
        "true",
        "accept insecure SRV records describing cluster endpoints",
    ),
    Flag::new(
        "insecure-skip-tls-verify",
        Kind::Bool,
        "false",
        "skip server certificate verification (CAUTION: this option should be enabled only for \
         testing purposes)",
    ),
    Flag::new(
        "insecure-transport",
        Kind::Bool,
        "true",
        "disable transport security for client connections",
    ),
    Flag::new("keepalive-time", Kind::Duration, "2s", "keepalive time for client connections"),
    Flag::new(
        "keepalive-timeout",
        Kind::Duration,
        "6s",
        "keepalive timeout for client connections",
    ),
    Flag::new("key", Kind::Text, "", "identify secure client using this TLS key file"),
    Flag::new(
        "max-recv-bytes",
        Kind::Int,
        "0",
        "client-side response receive limit in bytes (if 0, it defaults to \"math.MaxInt32\")",
    ),
    Flag::new(
        "max-request-bytes",
        Kind::Int,
        "0",
        "client-side request send limit in bytes (if 0, it defaults to 2.0 MiB (2 * 1024 * 1024).)",
    ),
    Flag::new(
        "password",
        Kind::Text,
        "",
        "password for authentication (if this option is used, --user option shouldn't include \
         password)",
    ),
    Flag::new(
        "user",
        Kind::Text,
        "",
        "username[:password] for authentication (prompt if password is not supplied)",
    ),
    Format::FLAG,
];

/// What the global flags, their variables and the chosen context say together.
pub struct Settings {
    /// The command line, with the flags that the context and variables set.
    pub args: ParsedArgs,
    /// Where and how the client connects.
    pub config: Config,
    /// Prints in the format of `--write-out`.
    pub printer: Printer,
}

/// The client and the printer of a command.
pub async fn connect(args: &ParsedArgs) -> Result<(Client, Printer)> {
    let Settings { config, printer, .. } = Settings::read(args).await?;
    Ok((Client::connect(config).await?, printer))
}

/// The most input for one request. A quoted byte takes up to four.
pub fn max_input_bytes(args: &ParsedArgs) -> u64 {
    let variable = std::env::var(environment::variable("max-request-bytes"));
    let request =
        variable.ok().and_then(|it| it.parse().ok()).unwrap_or(args.int("max-request-bytes"));
    u64::try_from(request).unwrap_or(0).saturating_mul(4).max(MAX_INPUT_BYTES)
}

/// Sends one request without a deadline. `simple` is its response in the simple format.
pub async fn send(
    args: &ParsedArgs,
    request: impl Unary<Response: Report>,
    simple: impl AsRef<[u8]>,
) -> Result {
    let (client, printer) = connect(args).await?;
    printer.print(&client.call(request).await?, simple)
}

impl Settings {
    /// Reads flags and variables. It may query DNS and prompt for a password.
    pub async fn read(args: &ParsedArgs) -> Result<Settings> {
        Settings::of(environment::apply(args)?).await
    }

    /// Like [`Settings::read`], but `None` if that would prompt.
    pub async fn read_silently(args: &ParsedArgs) -> Result<Option<Settings>> {
        let args = environment::apply(args)?;
        let user = args.text("user");
        let has_secret = ["password", "auth-jwt-token"].iter().any(|it| !args.text(it).is_empty());
        if !user.is_empty() && !user.contains(':') && !has_secret {
            return Ok(None);
        }
        Settings::of(args).await.map(Some)
    }

    async fn of(args: ParsedArgs) -> Result<Settings> {
        let bytes = |name| usize::try_from(args.int(name)).ok().filter(|&bytes| bytes > 0);
        let config = Config {
            endpoints: Box::pin(endpoints(&args)).await?,
            tls: tls(&args)?,
            credentials: match args.text("auth-jwt-token") {
                token if token.is_empty() => credentials(&args, "", "Password: ")?,
                token => Credentials::Token(token),
            },
            dial_timeout: args.time_limit("dial-timeout"),
            command_timeout: args.duration("command-timeout"),
            keepalive_time: args.time_limit("keepalive-time"),
            keepalive_timeout: args.time_limit("keepalive-timeout"),
            max_request_bytes: bytes("max-request-bytes"),
            max_response_bytes: bytes("max-recv-bytes"),
        };
        let printer = printer(&args)?;
        Ok(Settings { args, config, printer })
    }
}

/// The printer of a command that needs no cluster.
pub fn offline_printer(args: &ParsedArgs) -> Result<Printer> {
    printer(&environment::apply(args)?)
}

fn printer(args: &ParsedArgs) -> Result<Printer> {
    let format = Format::parse(&args.text("write-out"))?;
    Ok(Printer { format, is_hex: args.is_true("hex"), omits_keys: false })
}

async fn endpoints(args: &ParsedArgs) -> Result<Vec<String>> {
    let domain = args.text("discovery-srv");
    let mut found = Vec::new();
    if !domain.is_empty() {
        let records = etcd_srv::clients(&domain, &args.text("discovery-srv-name")).await;
        for record in
            records.map_err(|error| Failure::error(format!("dns lookup errors: {error}")))?
        {
            // etcdctl prints hosts with their final dot.
            let url = format!("{}://{}:{}", record.scheme, record.host, record.port);
            if url.starts_with("http://") && !args.is_true("insecure-discovery") {
                print_error(&format!("ignoring discovered insecure endpoint {}\n", quote(url)));
            } else {
                found.push(url);
            }
        }
    }
    if found.is_empty() {
        found.extend(args.list("endpoints").iter().map(|endpoint| endpoint.trim().to_owned()));
    }
    Ok(found)
}

fn tls(args: &ParsedArgs) -> Result<Option<Tls>> {
    for name in ["cert", "key", "cacert"] {
        if args.is_set(name) && args.text(name).is_empty() {
            return Err(Failure::bad_arguments(format!(
                "empty string is passed to --{name} option"
            )));
        }
    }
    let mut tls = tls_files(args, "");
    let domain = args.text("discovery-srv");
    if !domain.is_empty() && !args.is_true("insecure-discovery") {
        // A forged record could name any host that has a certificate of the same CA.
        tls.get_or_insert_default().allowed_hostnames = vec![domain];
    }
    if args.is_true("insecure-skip-tls-verify") {
        tls.get_or_insert_default().server_verification = ServerVerification::Skip;
    }
    Ok(tls)
}

/// Reads the TLS flags whose names start with `prefix`. Returns `None` if none asks for TLS.
pub fn tls_files(args: &ParsedArgs, prefix: &str) -> Option<Tls> {
    let files = ["cert", "key", "cacert"].map(|name| {
        Some(args.text(&format!("{prefix}{name}")))
            .filter(|path| !path.is_empty())
            .map(PathBuf::from)
    });
    let is_wanted =
        files.iter().any(Option::is_some) || !args.is_true(&format!("{prefix}insecure-transport"));
    let [cert_file, key_file, trusted_ca_file] = files;
    is_wanted.then(|| Tls { cert_file, key_file, trusted_ca_file, ..Tls::default() })
}

/// Reads the flags for user and password whose names start with `prefix`.
pub fn credentials(args: &ParsedArgs, prefix: &str, prompt: &str) -> Result<Credentials> {
    let [user, password] = ["user", "password"].map(|name| args.text(&format!("{prefix}{name}")));
    let (name, password) = match user.split_once(':') {
        _ if user.is_empty() || !password.is_empty() => (user, password),
        Some((name, password)) => (name.to_owned(), password.to_owned()),
        None => (user, ask_password(prompt)?),
    };
    Ok(if name.is_empty() || password.is_empty() {
        Credentials::None
    } else {
        Credentials::Password { name, password }
    })
}
