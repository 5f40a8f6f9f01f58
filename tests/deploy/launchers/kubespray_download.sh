# kubespray_installs ARCHIVE: with the manual's `etcd_version`, Kubespray finds the programs, and a second run restarts no member.
kubespray_installs() {
  local version directory printed
  version=$(awk '$1 == "etcd_version:" {print $2}' $CHECK/deploy/manual/launchers.md)
  directory=releases/etcd-v$version-linux-$(dpkg --print-architecture)
  mkdir releases
  tar --extract --file "$1" --directory releases
  $directory/etcdctl version
  $directory/etcdutl version
  printed=$($directory/etcd --version)
  [[ $printed =~ "etcd Version: "[0-9]+\.[0-9]+\.[0-9]+ ]] || fail "Kubespray finds no version in: $printed"
  [[ $printed = *"$version"* ]] || fail "Kubespray restarts the members at each run, since $version is not in: $printed"
}
