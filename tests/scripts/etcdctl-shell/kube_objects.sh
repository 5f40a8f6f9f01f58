# Functions that store objects as kube-apiserver does.
# shellcheck shell=bash

# object KEY API_VERSION KIND [METADATA] [FIELDS]: puts JSON. The key has no prefix, and its last part is the name.
object() {
    etcdctl put "${PREFIX:-/registry}/$1" \
        "{\"apiVersion\":\"$2\",\"kind\":\"$3\",\"metadata\":{\"name\":\"${1##*/}\"${4:+,$4}}${5:+,$5}}" >/dev/null
}
remove() { for key; do etcdctl del "${PREFIX:-/registry}/$key" >/dev/null; done; }
exists() { [[ $(etcdctl get "${PREFIX:-/registry}/$1" --keys-only) ]]; }
absent() { ! exists "$1"; }
value() { etcdctl get "${PREFIX:-/registry}/$1" --print-value-only; }
revision() { etcdctl get any -w fields | awk '/"Revision"/ {print $3}'; }

# Parts of metadata. managed MANAGER TIME [SUBRESOURCE] names the last writer.
managed() { echo "\"managedFields\":[{\"manager\":\"$1\",\"time\":\"$2\"${3:+,\"subresource\":\"$3\"}}]"; }
owned() { echo "\"uid\":\"$1\",\"ownerReferences\":[{\"uid\":\"$2\"}]"; }
export MARK='"deletionTimestamp":"2026-12-28T09:41:44Z"'
