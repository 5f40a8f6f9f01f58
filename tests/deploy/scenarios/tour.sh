# The tour of the README: its commands must print what it shows.
sed -n '/^## A tour/,/^```$/p' $CHECK/README.md | sed '1,/^```console/d; $d' > tour
sed -n 's/^\$ //p' tour > commands
grep --invert-match '^\$ ' tour > expected

# xtask runs the prebuilt server, and asks cargo only for the target directory.
cat > metadata <<END
#!/bin/sh
echo '{"packages": [], "target_directory": "$PWD/target"}'
END
chmod +x metadata
cargo() {
  [ "$2" != cluster-up ] || set -- "$@" --server etcd-server
  CARGO=$PWD/metadata CARGO_MANIFEST_DIR=$PWD/xtask "$@" >&2
  # Nobody types the next command before an election is over.
  [ "$2" = cluster-down ] || eventually etcdctl get any >&2
}

export ETCDCTL_{DIAL,COMMAND}_TIMEOUT=60s
say "the tour"
source ./commands > printed
diff expected printed
