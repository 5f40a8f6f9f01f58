replicaCount: 1
auth:
  client: {}
  peer: {}
disasterRecovery: {enabled: false}
persistentVolumeClaimRetentionPolicy: {}
