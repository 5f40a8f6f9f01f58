# The commands of the manual that install a release, and its completions. `cargo xtask dist-check` runs this.
for directory in /var/cache /var/log; do mount --types tmpfs tmpfs $directory; done
mkdir --parents target /var/{log/apt,cache/apt/archives/partial,lib/apt/lists/partial}
cp --archive $CHECK/dpkg /var/lib
ln --symbolic $CHECK/dist target/dist

cp target/dist/etcd-rust_*_"$(dpkg --print-architecture)".deb .
documented install/install-the-package-1 <<< y
etcd --data-dir member.etcd &> member.log &
prints "etcd-rust: /usr/bin/etcdctl" dpkg --search "$(command -v etcdctl)"
eventually etcdctl put greeting hello

source $CHECK/scripts/launchers/kubespray_download.sh
kubespray_installs target/dist/etcd-v*-"$(dpkg --print-architecture)".tar.gz

# An archive stands for the registry.
version=$(dpkg-query --show --showformat '${Version}' etcd-rust)
skopeo() {
  set -- "${@//VERSION/$version}"
  command skopeo "${@/#docker:\/\//docker-archive:image.tar:}"
}
documented packages/the-container-image-1
prints linux command skopeo inspect --format '{{.Os}}' docker-archive:image.tar

# in_SHELL LINE: prints the last word of the line after a Tab.
in_fish() { fish --command 'complete --do-complete $argv[1]' "$1" | cut --fields 1; }
in_zsh() {
  timeout 120 zsh -fc 'zmodload zsh/zpty
    zpty shell zsh -f
    zpty -w shell "autoload compinit; compinit -u; bindkey -e; last() { echo \${@[-1]} > word; echo \$((6 * 7))end }"
    zpty -w shell "$1"$'"'\t\C-a'"'"last "
    zpty -r shell output "*42end*"' zsh "$1" && cat word
}

touch saved.db
for shell in zsh fish; do
  say "completion in $shell"
  prints member in_$shell "etcdctl memb"
  prints keep-alive in_$shell "etcdctl lease kee"
  prints --keys-only in_$shell "etcdctl get k --keys"
  prints json in_$shell "etcdctl get k -w js"
  prints --write-out=table in_$shell "etcdctl get k --write-out=ta"
  prints saved.db in_$shell "etcdutl snapshot status save"
  prints --quota-backend-bytes in_$shell "etcd --quota-b"
  prints saved.db in_$shell "etcd --config-file save"
done
