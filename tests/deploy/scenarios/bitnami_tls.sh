# Clusters of Bitnami's chart with TLS move to this project's chart and back, with values as the manual's table gives them.
source $CHECK/scripts/control_plane.sh
source $CHECK/scripts/bitnami/common.sh

# tls_secret NAME NAMES: a secret with the entries that Bitnami's chart expects.
tls_secret() {
  issue "$1" "/CN=$1" "$2"
  kubectl create secret generic "$1" --from-file "cert.pem=$1/tls.crt" --from-file "key.pem=$1/tls.key" --from-file ca.crt
}
tls_secret clients "DNS:*.etcd-headless.etcd.svc.cluster.local,DNS:etcd.etcd.svc.cluster.local"
tls_secret peers "DNS:*.etcd-headless.etcd.svc.cluster.local"
scheme=https
keys_value="secretKeys: {cert: cert.pem, key: key.pem, ca: ca.crt}"

# there_and_back TLS_VALUES
there_and_back() {
  local ids
  serves_all etcd
  ids=$(members)
  cp page-values.yaml my-values.yaml
  refuses "< ETCD_ADVERTISE_CLIENT_URLS https" move_from_bitnami etcd deploy/helm --values my-values.yaml
  echo "tls: {enabled: true, $1}" >> my-values.yaml
  documented migrate/with-helm-1
  serves_all ours
  say "an update restarts the members"
  helm upgrade etcd deploy/helm --reuse-values --set logLevel=warn
  kubectl rollout status statefulset/etcd
  helm test etcd
  documented roll-back/with-helm-2
  serves_all etcd
  prints "$ids" members
}

say "the members have a certificate for clients, and self-signed ones for peers"
tls_flags=(--insecure-skip-tls-verify)
install_bitnami 3 --set-json 'auth={"client": {"secureTransport": true, "existingSecret": "clients"},
  "peer": {"secureTransport": true, "useAutoTLS": true}}'
there_and_back "clients: server, peers: auto, serverSecret: clients, $keys_value"
uninstall

say "clients and peers have certificates of a CA"
tls_flags+=(--cert clients/tls.crt --key clients/tls.key)
install_bitnami 3 --set-json 'auth={"client": {"secureTransport": true, "enableAuthentication": true, "existingSecret": "clients"},
  "peer": {"secureTransport": true, "enableAuthentication": true, "existingSecret": "peers"}}'
mutual="clients: mutual, peers: mutual, serverSecret: clients, clientSecret: clients, $keys_value"

say "etcd starts again if the new members cannot reach each other"
tls_secret strangers DNS:example.com
{ cat page-values.yaml; echo "tls: {enabled: true, $mutual, peerSecret: strangers}"; } > my-values.yaml
(all_ready() { logs etcd-0 "the import waits"; }; all_serve() { :; }; move_from_bitnami etcd deploy/helm --values my-values.yaml)
documented roll-back/with-helm-2
prints "" find $VOLUMES -name '*.rollback-*' -newer strangers/tls.crt

there_and_back "$mutual, peerSecret: peers"
