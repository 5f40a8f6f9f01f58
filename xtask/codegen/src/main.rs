//! Generates etcd-proto's Rust code and descriptors from the .proto files, or checks that they are
//! up to date.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use prost::Message;
use prost_build::{Service, ServiceGenerator};
use prost_types::FileDescriptorSet;

/// The files that no other file imports. The rest are compiled as their imports.
const ROOTS: &[&str] = &[
    "backuppb/journal.proto",
    "clientspb/clients.proto",
    "etcdserverpb/learners.proto",
    "etcdserverpb/raft_internal.proto",
    "etcdserverpb/tenants.proto",
    "etcdserverpb/v2_request.proto",
    "grpc/health/v1/health.proto",
    "historypb/history.proto",
    "leasepb/leader.proto",
    "leasepb/waiting_keys.proto",
    "membershippb/promotion.proto",
    "raftpb/log.proto",
    "raftpb/snapshot.proto",
    "snappb/snap.proto",
    "v3electionpb/election.proto",
    "v3lockpb/lock.proto",
    "walpb/record.proto",
];

/// Messages with passwords or tokens. etcd-proto has its own `Debug` implementations for them.
const SECRETS: [&str; 6] = [
    ".authpb.User",
    ".etcdserverpb.AuthenticateRequest",
    ".etcdserverpb.AuthenticateResponse",
    ".etcdserverpb.AuthUserAddRequest",
    ".etcdserverpb.AuthUserChangePasswordRequest",
    ".etcdserverpb.InternalAuthenticateRequest",
];

/// The services that tonic serves, which only members call. The others get no server stub, because etcd-api and
/// etcd-proxy route the calls of clients themselves.
const SERVED_BY_TONIC: [&str; 6] = [
    "etcdserverpb.LimitsFiles",
    "leasepb.Leader",
    "leasepb.WaitingKeys",
    "membershippb.Promotion",
    "raftpb.Peer",
    "raftpb.Snapshots",
];

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let fresh = generate(&checkout().join("proto"))?;
    let directory = checkout().join("crates/etcd-proto/src/gen");
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => write(&directory, &fresh),
        ["--check"] => check(&directory, &fresh),
        _ => bail!("usage: cargo xtask codegen [--check]"),
    }
}

fn checkout() -> PathBuf {
    // Checkouts may share a target directory, so this program may have been built in another one.
    let manifest = std::env::var_os("CARGO_MANIFEST_DIR");
    let manifest = manifest.map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    manifest.ancestors().nth(2).expect("this crate is two levels below the root").to_path_buf()
}

/// The generated files by name.
type Files = BTreeMap<String, Vec<u8>>;

/// The encoded descriptors, for reflection at run time.
const DESCRIPTORS: &str = "descriptors.bin";

fn generate(proto: &Path) -> Result<Files> {
    let mut descriptors = protox::compile(ROOTS, [proto]).context("compiling the .proto files")?;
    let mut files = Files::from([(DESCRIPTORS.to_owned(), without_sources(&descriptors))]);
    rename_fields(&mut descriptors);
    let scratch = tempfile::tempdir().context("creating a temporary directory")?;
    prost_build::Config::new()
        .bytes(["."])
        .skip_debug(SECRETS)
        .service_generator(Box::new(Stubs))
        .out_dir(scratch.path())
        .compile_fds(descriptors)
        .context("generating Rust code")?;
    files.extend(read(scratch.path())?);
    Ok(files)
}

/// Generates a client stub for each service, and a server stub for those of [`SERVED_BY_TONIC`].
struct Stubs;

impl ServiceGenerator for Stubs {
    fn generate(&mut self, service: Service, code: &mut String) {
        let name = format!("{}.{}", service.package, service.proto_name);
        tonic_prost_build::configure()
            // Uses etcd-proto's codec, because the default one starts with far too large buffers.
            .codec_path("crate::codec::FittingCodec")
            // etcd-transport makes the connections; a client stub only takes a channel.
            .build_transport(false)
            .build_server(SERVED_BY_TONIC.contains(&name.as_str()))
            .service_generator()
            .generate(service, code);
    }
}

/// Descriptors without the comments of the .proto files.
fn without_sources(descriptors: &FileDescriptorSet) -> Vec<u8> {
    let mut descriptors = descriptors.clone();
    for file in &mut descriptors.file {
        file.source_code_info = None;
    }
    descriptors.encode_to_vec()
}

/// Makes a field such as `peerURLs` become `peer_urls` in Rust, not `peer_ur_ls`. Names are not
/// part of the binary wire format, and the .proto files keep the ones that JSON needs.
fn rename_fields(descriptors: &mut FileDescriptorSet) {
    let messages = descriptors.file.iter_mut().flat_map(|file| &mut file.message_type);
    for field in messages.flat_map(|message| &mut message.field) {
        if let Some(name) = &mut field.name {
            *name = name.replace("URLs", "Urls");
        }
    }
}

fn read(directory: &Path) -> Result<Files> {
    let mut files = Files::new();
    let entries =
        std::fs::read_dir(directory).with_context(|| format!("reading {}", directory.display()))?;
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().expect("a directory entry has a name").to_string_lossy();
        let content =
            std::fs::read(&path).with_context(|| format!("reading {}", path.display()))?;
        files.insert(name.into_owned(), content);
    }
    Ok(files)
}

fn write(directory: &Path, fresh: &Files) -> Result<()> {
    std::fs::create_dir_all(directory)?;
    let present = read(directory)?;
    for stale in present.keys().filter(|name| !fresh.contains_key(*name)) {
        std::fs::remove_file(directory.join(stale))?;
    }
    // Unchanged files keep their modification time, so that they cause no rebuild.
    for (name, file) in fresh.iter().filter(|(name, file)| present.get(*name) != Some(file)) {
        std::fs::write(directory.join(name), file)?;
    }
    Ok(())
}

fn check(directory: &Path, fresh: &Files) -> Result<()> {
    let present = read(directory)?;
    let names = present.keys().chain(fresh.keys().filter(|name| !present.contains_key(*name)));
    let stale: Vec<_> =
        names.filter(|name| present.get(*name) != fresh.get(*name)).map(String::as_str).collect();
    if !stale.is_empty() {
        bail!(
            "generated code is stale: {} in {}; run `cargo xtask codegen`",
            stale.join(", "),
            directory.display()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(list: &[(&str, &str)]) -> Files {
        list.iter().map(|(name, text)| ((*name).to_owned(), (*text).into())).collect()
    }

    #[test]
    fn writing_leaves_exactly_the_generated_files() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("old.rs"), "gone").unwrap();
        let fresh = files(&[("a.rs", "one"), ("b.rs", "two")]);
        write(directory.path(), &fresh).unwrap();
        check(directory.path(), &fresh).unwrap();
        assert_eq!(read(directory.path()).unwrap(), fresh);
    }

    #[test]
    fn changed_missing_and_extra_files_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), &files(&[("changed.rs", "one"), ("left.rs", "two")])).unwrap();
        let fresh = files(&[("changed.rs", "other"), ("missing.rs", "three")]);
        let error = check(directory.path(), &fresh).unwrap_err().to_string();
        for name in ["changed.rs", "missing.rs", "left.rs"] {
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn urls_stays_one_word_in_field_names() {
        let generated = generate(&checkout().join("proto")).unwrap();
        let text = String::from_utf8_lossy(&generated["etcdserverpb.rs"]);
        assert!(text.contains("pub peer_urls:"));
        // The descriptors keep the original name, because JSON uses it.
        let descriptors = String::from_utf8_lossy(&generated[DESCRIPTORS]);
        assert!(descriptors.contains("peerURLs"));
    }
}
