# A release called etcd selects no foreign pod with that name label, whether Helm installs it or it is only rendered.
source $CHECK/scripts/control_plane.sh

# run_foreign NAME [FURTHER_LABEL]
run_foreign() {
  kubectl run "$1" --image example.com/pause:1 --overrides '{"spec": {"securityContext": {"runAsNonRoot": true,
      "runAsUser": 1001, "seccompProfile": {"type": "RuntimeDefault"}}, "containers": [{"name": "etcd", "image": "example.com/pause:1",
      "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
      "ports": [{"name": "client", "containerPort": 2379}]}]}}' \
    --labels "app.kubernetes.io/name=etcd,statefulset.kubernetes.io/pod-name=$1${2:+,$2}"
}
eventually kubectl get serviceaccount default
run_foreign apisix-etcd-0 app.kubernetes.io/instance=apisix
neighbour=$(uids pod apisix-etcd-0)

# selected KIND/NAME FILTER: prints the pods that the label selectors at this path of the object select.
selected() {
  local selector
  kubectl get "$1" --output json | jq --raw-output "$2"' | [(.matchLabels // {} | to_entries[] | "\(.key)=\(.value)"),
      (.matchExpressions[]? | if .operator == "In" then "\(.key) in (\(.values | join(",")))" else "!\(.key)" end)] | join(",")' |
    while read -r selector; do kubectl get pod --selector "$selector" --output name; done | sort --unique | xargs
}
selects_only_members() {
  local service members=$(echo pod/etcd-{0..2})
  for service in etcd etcd-peers; do prints "$members" selected "service/$service" '{matchLabels: .spec.selector}'; done
  prints "$members" selected pdb/etcd .spec.selector
  prints "$members" selected networkpolicy/etcd '.spec | (.podSelector, .ingress[0].from[].podSelector, .egress[0].to[].podSelector)'
  prints "$members" selected statefulset/etcd '.spec.template.spec | .. | .labelSelector? // empty'
}

say "Helm installs the chart"
helm install etcd deploy/helm --set insecure=true
settled 3
selects_only_members

say "the procedures leave the neighbour alone"
stop_members
prints "$neighbour" uids pod apisix-etcd-0
helm uninstall etcd
eventually prints "" kubectl get endpointslice --output name

say "the rendered chart also passes over a pod without an instance label"
render
settled 3
run_foreign plain-etcd-0
selects_only_members
