# An object of each stored kind that a new cluster lacks, and a custom one, for the scenario `kube`.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: settings, labels: {a10: "yes", a9: "007"}}
    data:
      lines: "  indented\nlast\n\n"
      long: "a line of more than eighty letters, which kubectl folds at one of its spaces: but we do not # at all"
      signs: "\e[2J é \t \\ ' \" "
      empty: ""
      "on": "off"
      octal: "0o17"
      separated: "1_000"
      time: "12:30"
      tilde: "~"
    binaryData: {blob: AAH/, nothing: ""}
  - {apiVersion: v1, kind: Secret, metadata: {name: password}, stringData: {password: hunter2}}
  - {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: http}]}}
  - {apiVersion: v1, kind: LimitRange, metadata: {name: a}, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1.5Gi}}]}}
  - {apiVersion: v1, kind: ResourceQuota, metadata: {name: a}, spec: {hard: {secrets: 10}}}
  - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  - apiVersion: v1
    kind: PodTemplate
    metadata: {name: a}
    template: &pod
      metadata: {labels: &labels {app: idle}}
      spec: {nodeSelector: {never: scheduled}, containers: [{name: c, image: none}]}
  - {apiVersion: v1, kind: ReplicationController, metadata: {name: a}, spec: {replicas: 0, template: *pod}}
  - {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a}, spec: {selector: {matchLabels: *labels}, template: *pod}}
  - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, spec: {selector: {matchLabels: *labels}, template: *pod}}
  - apiVersion: batch/v1
    kind: Job
    metadata: {name: a}
    spec: &job {suspend: true, template: {spec: {restartPolicy: Never, containers: [{name: c, image: none}]}}}
  - {apiVersion: batch/v1, kind: CronJob, metadata: {name: a}, spec: {schedule: "* * * * *", suspend: true, jobTemplate: {spec: *job}}}
  - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: a}, spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: none}}}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: a}, spec: {maxUnavailable: 10%, selector: {matchLabels: {app: none}}}}
  - {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: a}, spec: {rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}
  - {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: a}, spec: {controller: example.com/none}}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}, spec: {podSelector: {}, ingress: [{}]}}
  - {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: a}, handler: none}
  - {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: example.com}, spec: {}}
  - {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: a}, storageClassName: none, capacity: 1Ti}
  - {apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: a}, spec: {attacher: example.com, nodeName: none, source: {persistentVolumeName: none}}}
  - {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: a}, driverName: example.com, parameters: {speed: high}}
  - {apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: a}, spec: {config: [{opaque: {driver: example.com, parameters: {share: 0.5}}}]}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: a}, spec: &claim {devices: {requests: [{name: r, exactly: {deviceClassName: a}}]}}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: a}, spec: {spec: *claim}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: a}, spec: {driver: example.com, allNodes: true, devices: [{name: d, capacity: {memory: {value: 1Gi}}}], pool: {name: p, generation: 1, resourceSliceCount: 1}}}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, metadata: {name: a}, webhooks: &webhooks [{name: a.example.com, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {service: {namespace: none, name: none}}}]}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: a}, webhooks: *webhooks}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: a}, spec: {matchConstraints: {resourceRules: [{apiGroups: [none], apiVersions: [v1], operations: [CREATE], resources: [none]}]}, validations: [{expression: "true"}]}}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: a}, spec: {policyName: a, validationActions: [Audit]}}
  - {apiVersion: cert-manager.io/v1, kind: Issuer, metadata: {name: a}, spec: {selfSigned: {}}}
