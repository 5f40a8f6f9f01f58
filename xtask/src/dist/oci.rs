//! Writes an image as an OCI layout, without a container engine or a registry.
//!
//! It runs like the image of `deploy/Dockerfile`. In place of a base image it has users and
//! certificate authorities.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};

use super::file_tree::FileTree;
use super::programs::Programs;
use super::release::{Release, SYSTEM_LICENSES};
use super::sbom;
use crate::subprocess::output;

/// The search path of the image.
const IMAGE_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Substitutes for the base image's user, group and name service files.
pub(crate) const NSS_FILES: [(&str, &str); 3] = [
    ("etc/passwd", "root:x:0:0:root:/root:/sbin/nologin\nnonroot:x:65532:65532::/home/nonroot:\n"),
    ("etc/group", "root:x:0:\nnonroot:x:65532:\n"),
    ("etc/nsswitch.conf", "hosts: files dns\n"),
];
const MEDIA_TYPE: &str = "application/vnd.oci.image";
/// The public authorities. The machine's own bundle may have private ones too.
const AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";

#[derive(Clone, Copy)]
enum Compression {
    None,
    Gzip,
}

/// Writes the image to the empty directory `layout`. Its tag is the version.
pub(super) fn image(
    release: &Release<'_>,
    programs: &Programs,
    documents: &FileTree,
    layout: &FileTree,
) -> Result<()> {
    let own = release.work.subtree("layer")?;
    own.copy(&programs.files.root, "usr/local/bin")?;
    own.subtree("var/etcd")?;
    own.subtree("var/lib/etcd")?;
    for name in ["LICENSE", sbom::LICENSES, sbom::FILE, SYSTEM_LICENSES] {
        own.copy(&documents.path(name), &format!("usr/share/doc/etcd-rust/{name}"))?;
    }
    // The base has a fixed time, so that releases can share it.
    let trees = [(base_layer(release.work)?, 0), (own, release.time)];
    write(trees, Compression::Gzip, programs.architecture, &release.version, layout)
}

/// Writes an image for this machine to `archive`, as a layout in a tar file. It has `files` in place
/// of a release's own layer.
pub(crate) fn test_image(files: &Path, tag: &str, archive: &Path) -> Result<()> {
    let work = FileTree::create(archive.with_extension("work"))?;
    let layout = work.subtree("layout")?;
    let trees = [(base_layer(&work)?, 0), (FileTree { root: files.to_owned() }, 0)];
    write(trees, Compression::None, super::ARCHITECTURE, tag, &layout)?;
    layout.tar(archive, 0)?;
    Ok(fs::remove_dir_all(work.root)?)
}

/// Each tree becomes a layer, whose files have the time beside it.
fn write(
    trees: [(FileTree, u64); 2],
    compression: Compression,
    architecture: &str,
    tag: &str,
    layout: &FileTree,
) -> Result<()> {
    layout.subtree("blobs/sha256")?;
    let (mut layers, mut diff_ids) = (Vec::new(), Vec::new());
    for (tree, time) in trees {
        tree.tar(&layout.path("layer"), time)?;
        diff_ids.push(digest(&layout.path("layer"))?);
        layers.push(match compression {
            Compression::None => store(layout, "layer", "layer.v1.tar")?,
            Compression::Gzip => {
                layout.gzip("layer")?;
                store(layout, "layer.gz", "layer.v1.tar+gzip")?
            }
        });
    }
    let config = json!({
        "architecture": architecture,
        "os": "linux",
        "config": {
            "Env": [format!("PATH={IMAGE_PATH}")],
            "Cmd": ["/usr/local/bin/etcd"],
            "WorkingDir": "/var/lib/etcd",
            "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}},
        },
        "rootfs": {"type": "layers", "diff_ids": diff_ids},
    });
    layout.write("config", config.to_string())?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": format!("{MEDIA_TYPE}.manifest.v1+json"),
        "config": store(layout, "config", "config.v1+json")?,
        "layers": layers,
    });
    layout.write("manifest", manifest.to_string())?;
    let mut manifest = store(layout, "manifest", "manifest.v1+json")?;
    manifest["platform"] = json!({"architecture": architecture, "os": "linux"});
    manifest["annotations"] = json!({"org.opencontainers.image.ref.name": tag});
    layout.write("index.json", json!({"schemaVersion": 2, "manifests": [manifest]}).to_string())?;
    layout.write("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)
}

fn base_layer(work: &FileTree) -> Result<FileTree> {
    let base = work.subtree("base")?;
    for (name, text) in NSS_FILES {
        base.write(name, text)?;
    }
    let authorities = FileTree { root: AUTHORITIES.into() };
    let files = authorities.files()?.into_iter().map(|name| fs::read(authorities.path(&name)));
    let bundle = files.collect::<Result<Vec<_>, _>>()?.join(&b'\n');
    base.write("etc/ssl/certs/ca-certificates.crt", bundle)?;
    let copyright = "/usr/share/doc/ca-certificates/copyright";
    base.copy(Path::new(copyright), copyright)?;
    fs::set_permissions(base.subtree("tmp")?.root, Permissions::from_mode(0o1777))?;
    Ok(base)
}

/// Moves a file of the layout among its blobs, and returns its descriptor.
fn store(layout: &FileTree, name: &str, kind: &str) -> Result<Value> {
    let file = layout.path(name);
    let (digest, size) = (digest(&file)?, fs::metadata(&file)?.len());
    fs::rename(file, layout.path("blobs").join(digest.replace(':', "/")))?;
    Ok(json!({"mediaType": format!("{MEDIA_TYPE}.{kind}"), "digest": digest, "size": size}))
}

fn digest(file: &Path) -> Result<String> {
    let line = output(Command::new("sha256sum").stdin(fs::File::open(file)?))?;
    Ok(format!("sha256:{line:.64}"))
}
