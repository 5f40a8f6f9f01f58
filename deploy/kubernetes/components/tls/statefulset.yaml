apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  template:
    spec:
      containers:
        - name: etcd
          # Patched variables move to the front of the list, and a variable can reference only
          # earlier ones. So the two that others reference are repeated here.
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: ETCD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ETCD_LISTEN_PEER_URLS
              value: https://0.0.0.0:2380
            - name: ETCD_LISTEN_CLIENT_URLS
              value: https://0.0.0.0:2379
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: https://$(ETCD_NAME).etcd-peers.$(POD_NAMESPACE).svc:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: https://$(ETCD_NAME).etcd-peers.$(POD_NAMESPACE).svc:2379
            - name: ETCD_INITIAL_CLUSTER
              value: >-
                etcd-0=https://etcd-0.etcd-peers.$(POD_NAMESPACE).svc:2380,etcd-1=https://etcd-1.etcd-peers.$(POD_NAMESPACE).svc:2380,etcd-2=https://etcd-2.etcd-peers.$(POD_NAMESPACE).svc:2380
            - name: ETCD_CERT_FILE
              value: /etc/etcd/server/tls.crt
            - name: ETCD_KEY_FILE
              value: /etc/etcd/server/tls.key
            - name: ETCD_TRUSTED_CA_FILE
              value: /etc/etcd/server/ca.crt
            - name: ETCD_CLIENT_CERT_AUTH
              value: "true"
            - name: ETCD_PEER_CERT_FILE
              value: /etc/etcd/peer/tls.crt
            - name: ETCD_PEER_KEY_FILE
              value: /etc/etcd/peer/tls.key
            - name: ETCD_PEER_TRUSTED_CA_FILE
              value: /etc/etcd/peer/ca.crt
            - name: ETCD_PEER_CLIENT_CERT_AUTH
              value: "true"
          volumeMounts:
            - name: server-tls
              mountPath: /etc/etcd/server
              readOnly: true
            - name: peer-tls
              mountPath: /etc/etcd/peer
              readOnly: true
      volumes:
        - name: server-tls
          secret:
            secretName: etcd-server-tls
            # 0440, for the members' group. Members reload the files when they change.
            defaultMode: 288
        - name: peer-tls
          secret:
            secretName: etcd-peer-tls
            defaultMode: 288
