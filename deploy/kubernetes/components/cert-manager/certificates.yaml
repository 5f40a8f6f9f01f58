# Change these names if the namespace is not etcd. Each member is listed in addition to the
# wildcard: a member resolves the names in a peer's certificate to verify the peer's address, and a
# wildcard needs a reverse lookup, which not every DNS server supports.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: etcd-server
spec:
  secretName: etcd-server-tls
  commonName: etcd-server
  duration: 2160h
  renewBefore: 720h
  dnsNames:
    - localhost
    - etcd
    - etcd.etcd
    - etcd.etcd.svc
    - etcd.etcd.svc.cluster.local
    - etcd-0.etcd-peers.etcd.svc
    - etcd-1.etcd-peers.etcd.svc
    - etcd-2.etcd-peers.etcd.svc
    - "*.etcd-peers.etcd.svc"
    - "*.etcd-peers.etcd.svc.cluster.local"
  ipAddresses: [127.0.0.1, "::1"]
  # A member is a client of itself, too.
  usages: [digital signature, key encipherment, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    name: etcd
    kind: Issuer
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: etcd-peer
spec:
  secretName: etcd-peer-tls
  commonName: etcd-peer
  duration: 2160h
  renewBefore: 720h
  dnsNames:
    - etcd-0.etcd-peers.etcd.svc
    - etcd-1.etcd-peers.etcd.svc
    - etcd-2.etcd-peers.etcd.svc
    - "*.etcd-peers.etcd.svc"
    - "*.etcd-peers.etcd.svc.cluster.local"
  usages: [digital signature, key encipherment, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    name: etcd
    kind: Issuer
---
# Mount this in client pods. With authentication enabled, its common name is the user name.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: etcd-client
spec:
  secretName: etcd-client-tls
  commonName: root
  duration: 2160h
  renewBefore: 720h
  usages: [digital signature, key encipherment, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    name: etcd
    kind: Issuer
