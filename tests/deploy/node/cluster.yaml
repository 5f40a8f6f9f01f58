# volumes.sh is the provisioner of this class.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: directories
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: example.com/directories
allowVolumeExpansion: true
---
# Lowers the requests of all pods, so that they fit on a small machine. Their limits stay.
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicy
metadata: {name: small-requests}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  reinvocationPolicy: Never
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: |
          object.spec.containers.transformList(n, container, JSONPatch{
            op: "add", path: "/spec/containers/" + string(n) + "/resources/requests", value: {"cpu": "50m", "memory": "4Mi"}
          }) + object.spec.?initContainers.orValue([]).transformList(n, container, JSONPatch{
            op: "add", path: "/spec/initContainers/" + string(n) + "/resources/requests", value: {"cpu": "50m", "memory": "4Mi"}
          })
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicyBinding
metadata: {name: small-requests}
spec: {policyName: small-requests}
