//! The package's scripts, run by dpkg in a root directory of their own.

use etcd_tests::Fixture;
use etcd_tests::operator::succeed;
use std::process::Command;

/// The old package has a configuration file, a unit and a purge like those of Debian 13's.
const SCRIPT: &str = r#"
mkdir -p {old,new}/DEBIAN old/etc/default root/var/lib/{dpkg,etcd} bin {old/usr,new,root/usr}/lib/systemd/system
ln -s usr/lib root/lib
echo old unit > old/usr/lib/systemd/system/etcd.service
echo new unit > new/lib/systemd/system/etcd.service
(cd old && md5sum usr/lib/systemd/system/etcd.service > DEBIAN/md5sums)
for program in systemd-sysusers systemctl install; do ln -s /bin/true bin/$program; done
control() { printf '%s\n' "Package: $1" Version:1 Architecture:all Maintainer:m Description:d "${@:2}"; }
control etcd-server > old/DEBIAN/control
control etcd-rust "$(grep -E '^(Provides|Conflicts|Replaces)' "$1/control")" > new/DEBIAN/control
echo /etc/default/etcd > old/DEBIAN/conffiles
echo settings > old/etc/default/etcd
printf '#!/bin/sh\n[ $1 != purge ] || rm -r "%s"\n' "$PWD/root/var/lib/etcd" > old/DEBIAN/postrm
cp "$1"/*inst new/DEBIAN
chmod -R 755 {old,new}/DEBIAN
run() { PATH=$PWD/bin:$PATH:/sbin dpkg --root "$PWD/root" --log log --force-script-chrootless "$@" >&2; }
echo data > root/var/lib/etcd/db
for package in old new; do dpkg-deb --build $package >&2; run --install $package.deb; done
run --purge etcd-server
cat root/var/lib/etcd/db root/etc/default/etcd root/lib/systemd/system/etcd.service
grep -ho ^ExecStartPre root/etc/systemd/system/etcd.service.d/*.conf
"#;

#[test]
fn replacing_and_purging_debians_package_keeps_data_settings_and_unit_and_holds_the_start() {
    let fixture = Fixture::new();
    let scripts = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/debian");
    let mut bash = Command::new("bash");
    bash.args(["-ec", SCRIPT, "bash", scripts]).current_dir(fixture.home());
    assert_eq!(succeed(&mut bash), "data\nsettings\nnew unit\nExecStartPre\n");
}
