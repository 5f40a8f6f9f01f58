# names CAUSE ENDPOINT FLAGS...
names() {
    : >log
    ETCDCTL_ENDPOINTS=$2 etcdctl put key value "${@:3}" 2>log &
    await grep '^Likely cause: ' log
    kill $! 2>/dev/null || true
    cat log
    grep -q -- "^Likely cause: .*$1" log
}
openssl req -x509 -newkey ed25519 -nodes -subj /CN=other -keyout other.key -out other.crt

names 'give --cert and --key' "$TLS_URL" --cacert "$CA"
names 'check --cacert' "$TLS_URL" --cacert other.crt --cert "$CERT" --key "$KEY"
names 'the CA of --cert' "$TLS_URL" --cacert "$CA" --cert other.crt --key other.key
names 'expects TLS' "${TLS_URL/https/http}"
names 'does not use TLS' "${URL0/http/https}" --cacert "$CA"
names 'peer port' "$PEER0"
