# A dedicated CA. Any certificate that it issues grants full read and write access, so use it for
# nothing else.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: etcd-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: etcd-ca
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
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: etcd
spec:
  ca:
    secretName: etcd-ca
