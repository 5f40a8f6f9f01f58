apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
clientConnection: {kubeconfig: kubeconfig}
leaderElection: {leaderElect: false}
podMaxBackoffSeconds: 1
profiles:
  # Members that want a node each share the only one.
  - plugins: {multiPoint: {disabled: [{name: InterPodAffinity}]}}
