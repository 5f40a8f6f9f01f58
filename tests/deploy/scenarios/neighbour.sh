# A release called etcd selects nothing of another chart, and installations of chart 0.2 get there with a Service that
# is never empty.
source $CHECK/scripts/control_plane.sh
mkdir released
tar --extract --file $CHECK/second-chart.tar --directory released

eventually kubectl get serviceaccount default
kubectl run apisix-etcd-0 --image example.com/pause:1 --overrides '{"spec": {"securityContext": {"runAsNonRoot": true,
    "runAsUser": 1001, "seccompProfile": {"type": "RuntimeDefault"}}, "containers": [{"name": "etcd", "image": "example.com/pause:1",
    "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
    "ports": [{"name": "client", "containerPort": 2379}]}]}}' \
  --labels app.kubernetes.io/name=etcd,app.kubernetes.io/instance=apisix,statefulset.kubernetes.io/pod-name=apisix-etcd-0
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
  for service; do prints "$members" selected "service/$service" '{matchLabels: .spec.selector}'; done
  prints "$members" selected pdb/etcd .spec.selector
  prints "$members" selected networkpolicy/etcd '.spec | (.podSelector, .ingress[0].from[].podSelector, .egress[0].to[].podSelector)'
  prints "$members" selected statefulset/etcd '.spec.template.spec | .. | .labelSelector? // empty'
}
# watch_service FILE: writes a line for each state of the Service's endpoints, with its ready members.
watch_service() {
  kubectl get endpointslice --selector kubernetes.io/service-name=etcd --watch --output json | jq --unbuffered --raw-output '
    [.endpoints[]? | select(.conditions.ready) | .targetRef.name | select(startswith("etcd-"))] | length' > $1 &
  eventually grep 3 $1
}
was_never_empty() { prints "" sed --quiet /^0/p $1; }

say "Helm upgrades chart 0.2"
helm install etcd released/deploy/helm --set "image.tag=$IMAGE_TAG"
settled 3
prints "pod/apisix-etcd-0 $(echo pod/etcd-{0..2})" selected service/etcd '{matchLabels: .spec.selector}'
watch_service upgraded
[[ $(helm upgrade etcd deploy/helm --reuse-values --set insecure=true) = *"repeat this upgrade"* ]]
settled 3
helm upgrade etcd deploy/helm --reuse-values
selects_only_members etcd etcd-peers
was_never_empty upgraded

say "the procedures leave the neighbour alone"
stop_members
prints "$neighbour" uids pod apisix-etcd-0
helm uninstall etcd
eventually prints "" kubectl get endpointslice --output name

say "the rendered chart 0.2 is upgraded"
helm template etcd released/deploy/helm --namespace etcd --skip-tests --set "image.tag=$IMAGE_TAG" | kubectl apply --filename -
settled 3
watch_service applied
documented earlier-releases/from-chart-0-2-1
say "the first new pod does not become ready"
render --set image.tag=missing,image.pullPolicy=Never
eventually describes etcd-2 ErrImageNeverPull
eventually etcdctl --endpoints "$(kubectl get service etcd --output jsonpath='{.spec.clusterIP}'):2379" put through "the Service"
render --set image.tag=
settled 3
selects_only_members etcd
was_never_empty applied
