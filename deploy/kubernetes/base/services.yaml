# Gives each member a DNS name: etcd-0.etcd-peers and so on. The names must resolve before the
# members are ready, because they need them to form the first quorum.
apiVersion: v1
kind: Service
metadata:
  name: etcd-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: etcd
  ports:
    - name: peer
      port: 2380
      targetPort: peer
    - name: client
      port: 2379
      targetPort: client
    - name: metrics
      port: 2381
      targetPort: metrics
---
# The client Service, which routes to any ready member.
apiVersion: v1
kind: Service
metadata:
  name: etcd
spec:
  selector:
    app.kubernetes.io/name: etcd
  ports:
    - name: client
      port: 2379
      targetPort: client
