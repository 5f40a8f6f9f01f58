# The rendered chart grows, loses a volume and shrinks. This scenario is short, since the extended tier runs it.
source $CHECK/scripts/control_plane.sh

render --set replicaCount=1
settled 1
say "two more pods join, although the first one is down when they start"
stopped=$(processes etcd-0)
kill -STOP $stopped
render --set replicaCount=3
for pod in etcd-1 etcd-2; do eventually logs $pod "only the first pod bootstraps a cluster"; done
kill -CONT $stopped || true
settled 3

say "the first pod rejoins with an empty volume"
members=$(ctl member list)
lose_data etcd-0
settled 3
prints "$members" ctl member list

say "two pods leave at once"
render --set replicaCount=1
settled 1
prints true lookup '{.data.POD_HAS_SERVED}' configmap etcd-served

say "a job has succeeded, although Kubernetes has not counted its pod yet"
# The controller counts a pod only after it has removed the pod's finalizer.
kubectl create --filename - <<END
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: keep-finalizers}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods]}]}
  validations: [{expression: "has(object.metadata.finalizers)"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: keep-finalizers}
spec: {policyName: keep-finalizers, validationActions: [Deny]}
END
eventually eval '! kubectl label pod etcd-0 probe=1 --dry-run=server'
image_job /usr/local/bin/etcdctl version | complete_job etcd-image
prints "" lookup '{.status.succeeded}' job etcd-image
