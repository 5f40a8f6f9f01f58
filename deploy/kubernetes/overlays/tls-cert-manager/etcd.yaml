# Generated from deploy/helm by `cargo xtask deploy-check --render`, with `--set tls.enabled=true,tls.certManager.enabled=true --show-only templates/certificates.yaml`. Checksum: 9b4251456d994005
---
# Source: etcd/templates/certificates.yaml
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: etcd-ca
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  isCA: true
  commonName: etcd-ca
  secretName: etcd-ca
  duration: 87600h
  renewBefore: 8760h
  privateKey:
    algorithm: ECDSA
    size: 256
  issuerRef:
    name: etcd-self-signed
    kind: Issuer
---
# Source: etcd/templates/certificates.yaml
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: etcd-server
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  secretName: etcd-server-tls
  commonName: etcd-server
  usages: [digital signature, key encipherment, server auth, client auth]
  dnsNames:
    - "*.etcd-peers.etcd.svc"
    - "*.etcd-peers.etcd.svc.cluster.local"
    - "*.etcd-replica-peers.etcd.svc"
    - "*.etcd-replica-peers.etcd.svc.cluster.local"
    - localhost
    - etcd
    - etcd.etcd
    - etcd.etcd.svc
    - etcd.etcd.svc.cluster.local
  ipAddresses: [127.0.0.1, "::1"]
  duration: 2160h
  renewBefore: 720h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    kind: Issuer
    name: etcd
---
# Source: etcd/templates/certificates.yaml
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: etcd-peer
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  secretName: etcd-peer-tls
  commonName: etcd-peer
  usages: [digital signature, key encipherment, server auth, client auth]
  dnsNames:
    - "*.etcd-peers.etcd.svc"
    - "*.etcd-peers.etcd.svc.cluster.local"
    - "*.etcd-replica-peers.etcd.svc"
    - "*.etcd-replica-peers.etcd.svc.cluster.local"
    # A member checks a peer's address against these names. A wildcard needs a reverse lookup, which
    # not every DNS server supports, so all members that the cluster may grow to are listed.
    - etcd-0.etcd-peers.etcd.svc
    - etcd-1.etcd-peers.etcd.svc
    - etcd-2.etcd-peers.etcd.svc
    - etcd-3.etcd-peers.etcd.svc
    - etcd-4.etcd-peers.etcd.svc
    - etcd-5.etcd-peers.etcd.svc
    - etcd-6.etcd-peers.etcd.svc
  duration: 2160h
  renewBefore: 720h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    kind: Issuer
    name: etcd
---
# Source: etcd/templates/certificates.yaml
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: etcd-client
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  secretName: etcd-client-tls
  # With authentication enabled, this is the user name. Only the jobs may have this secret.
  commonName: root
  usages: [digital signature, key encipherment, client auth]
  duration: 2160h
  renewBefore: 720h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    kind: Issuer
    name: etcd
---
# Source: etcd/templates/certificates.yaml
# A dedicated CA. Whoever can request a certificate from it can become root or a peer, so use it for
# nothing else.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: etcd-self-signed
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  selfSigned: {}
---
# Source: etcd/templates/certificates.yaml
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  ca:
    secretName: etcd-ca
