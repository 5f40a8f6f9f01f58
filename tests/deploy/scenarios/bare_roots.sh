# shellcheck shell=bash
# A member of a release runs as the first process of a root that has only the archive, or only the image.
# `cargo xtask dist-check` runs this, after umoci has verified the image and unpacked it as the bundle.

# use_root DIRECTORY VARIABLE...: `in_root` then runs a command there, with only these variables.
use_root() {
  root=$1
  in_root=(env --ignore-environment "${@:2}" unshare --pid --fork --mount-proc --root "$root")
  # A container runtime provides these.
  mkdir --parents "$root"/{proc,etc}
  echo "127.0.0.1 localhost member" > "$root/etc/hosts"
}

# start_member WORKING_DIRECTORY COMMAND...
start_member() {
  "${in_root[@]}" --wd "$1" "${@:2}" &> member.log &
  parent=$!
  eventually has_started
}
has_started() {
  kill -0 "$parent" || fail "the member has exited"
  "${in_root[@]}" etcdctl endpoint health
}

# The first process of a container must catch SIGTERM itself, and then exit with 0.
stop_member() {
  local member
  read -r member _ <<< "$(< "/proc/$parent/task/$parent/children")"
  kill -TERM "$member"
  eventually test ! -e "/proc/$member"
  wait "$parent"
}

diagnose() { tail --lines 20 member.log; }

say "the archive"
use_root archive PATH=/bin:/usr/bin
mkdir archive/bin
tar --extract --gzip --strip-components 1 --directory archive/bin \
  --file "$CHECK"/dist/etcd-v*-"$(dpkg --print-architecture)".tar.gz
# The programs must find a host by its name without the modules of another glibc.
echo "hosts: foreign" > archive/etc/nsswitch.conf
start_member / /bin/etcd
"${in_root[@]}" etcdctl --command-timeout 60s --endpoints member:2379 put key value
"${in_root[@]}" etcdutl follow --copy-only --cut-over --from member:2379 --data-dir /copy
stop_member

say "the image"
process() { jq --raw-output ".process.$1" "$CHECK/bundle/config.json"; }
prints 0 process user.uid
mapfile -t variables < <(process 'env[]')
mapfile -t arguments < <(process 'args[]')
use_root "$CHECK/bundle/rootfs" "${variables[@]}"
start_member "$(process cwd)" "${arguments[@]}"
"${in_root[@]}" etcdctl --command-timeout 60s put key value
"${in_root[@]}" etcdctl snapshot save /tmp/snapshot
"${in_root[@]}" etcdutl snapshot status /tmp/snapshot
stop_member
