#!/bin/sh
# Usage: certificates.sh RECIPE
# Writes ca.pem, member.pem, member-key.pem, client.pem and client-key.pem to the current directory, as users of a
# tool make them. The member's certificate is for 127.0.0.1, as a server and as a peer.
set -eu
exec 2>&1
export HOME="$PWD"
names=subjectAltName=DNS:localhost,IP:127.0.0.1
key="-newkey ec -pkeyopt ec_paramgen_curve:P-256"

# new NAME OPTION...: a certificate with openssl's default extensions, which include CA:TRUE.
new() {
    name=$1
    shift
    openssl req -x509 -nodes $key -subj "/CN=$name" -keyout "$name-key.pem" -out "$name.pem" "$@"
}

both() {
    new ca
    for each in member client; do new $each -CA ca.pem -CAkey ca-key.pem -addext $names "$@"; done
}

case $1 in
openssl-defaults)
    key="-newkey rsa:2048"
    both
    ;;
openssl-any-usage-and-policies)
    both -addext extendedKeyUsage=anyExtendedKeyUsage -addext certificatePolicies=critical,1.2.3.4
    ;;
openssl-without-ca)
    key="-newkey ed25519"
    both -addext basicConstraints=CA:FALSE
    cat member.pem client.pem >ca.pem
    ;;
openssl-intermediate)
    new ca
    new issuer -CA ca.pem -CAkey ca-key.pem
    new member -CA issuer.pem -CAkey issuer-key.pem -addext $names
    # Before OpenSSL 3.2 this has version 1.
    openssl req -nodes $key -subj /CN=client -keyout client-key.pem |
        openssl x509 -req -CA issuer.pem -CAkey issuer-key.pem -out client.pem
    tee -a member.pem client.pem <issuer.pem
    ;;
like-cert-manager)
    # Imitates its CA issuer: no subject, critical names, no extended key usage, RSA keys in PKCS #1.
    new ca -addext keyUsage=critical,digitalSignature,keyEncipherment,keyCertSign
    for each in member client; do
        openssl genrsa -traditional -out $each-key.pem 2048
        openssl req -x509 -key $each-key.pem -subj / -CA ca.pem -CAkey ca-key.pem -out $each.pem \
            -addext subjectAltName=critical,DNS:localhost,IP:127.0.0.1,URI:spiffe://cluster.local/ns/a/sa/b \
            -addext basicConstraints=critical,CA:FALSE -addext keyUsage=critical,digitalSignature,keyEncipherment
    done
    ;;
cfssl)
    request() { echo '{"CN": "'$1'", "hosts": ['$2'], "key": {"algo": "rsa", "size": 2048}}'; }
    request ca '' | cfssl gencert -initca - | cfssljson -bare ca
    request member '"127.0.0.1"' | cfssl gencert -ca ca.pem -ca-key ca-key.pem - | cfssljson -bare member
    request client '""' | cfssl gencert -ca ca.pem -ca-key ca-key.pem - | cfssljson -bare client
    ;;
easy-rsa)
    export PATH="$PATH:/usr/share/easy-rsa" EASYRSA_BATCH=1 EASYRSA_PKI="$PWD/pki"
    easyrsa init-pki
    easyrsa build-ca nopass
    easyrsa --subject-alt-name=IP:127.0.0.1 build-serverClient-full member nopass
    easyrsa build-client-full client nopass
    cp pki/ca.crt ca.pem
    for each in member client; do cp pki/issued/$each.crt $each.pem && cp pki/private/$each.key $each-key.pem; done
    ;;
mkcert)
    export CAROOT="$PWD"
    mkcert -client -cert-file member.pem -key-file member-key.pem localhost 127.0.0.1 ::1
    mkcert -client -cert-file client.pem -key-file client-key.pem client
    cp rootCA.pem ca.pem
    ;;
kubeadm)
    cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration: {name: node, criSocket: "unix://$PWD/none"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
certificatesDir: $PWD
END
    for each in etcd-ca etcd-peer apiserver-etcd-client; do kubeadm init phase certs $each --config kubeadm.yaml; done
    cp etcd/ca.crt ca.pem
    cp etcd/peer.crt member.pem && cp etcd/peer.key member-key.pem
    cp apiserver-etcd-client.crt client.pem && cp apiserver-etcd-client.key client-key.pem
    ;;
vault)
    # The test runs this script in a network namespace of its own, so the port is free.
    ip link set lo up
    export VAULT_ADDR=http://127.0.0.1:8200 VAULT_TOKEN=test
    vault server -dev -dev-root-token-id=test >vault.log 2>&1 &
    trap "kill $!" EXIT
    timeout 120 sh -c 'until vault secrets enable pki; do sleep 1; done'
    vault secrets enable -path=issuer pki
    vault write -field=certificate pki/root/generate/internal common_name=ca ttl=72h >ca.pem
    vault write -field=csr issuer/intermediate/generate/internal common_name=issuer >issuer.csr
    vault write -field=certificate pki/root/sign-intermediate csr=@issuer.csr ttl=48h >issuer.pem
    vault write issuer/intermediate/set-signed certificate=@issuer.pem
    vault write issuer/roles/etcd allow_any_name=true ttl=24h
    for each in member client; do
        vault write -field=certificate issuer/issue/etcd common_name=$each ip_sans=127.0.0.1 format=pem_bundle >$each.pem
        cp $each.pem $each-key.pem
    done
    ;;
*)
    echo "unknown recipe: $1"
    exit 2
    ;;
esac
