# start_s3 ADDRESS: starts SeaweedFS with the bucket `bucket`, which wants signatures and has a certificate
# from ca.crt. Writes the clients' variables to s3.env, except for AWS_CA_BUNDLE.
start_s3() {
  issue s3 /CN=s3 "IP:$1"
  mkdir s3/data
  # Its parts meet at sockets in /tmp that are named after their ports, so two servers would mix.
  mount --types tmpfs tmpfs /tmp
  printf '%s\n' AWS_REGION=us-east-1 AWS_ACCESS_KEY_ID=deploy-check "AWS_SECRET_ACCESS_KEY=$(openssl rand -hex 16)" \
    "AWS_ENDPOINT_URL=https://$1:8443" > s3.env
  env $(< s3.env) weed -logtostderr server -s3 -dir=s3/data -ip="$1" -ip.bind="$1" \
    -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=64 -volume.max=50 -volume.minFreeSpace=0 \
    -s3.port.iceberg=0 -s3.port.https=8443 -s3.cert.file=s3/tls.crt -s3.key.file=s3/tls.key &> s3.log &
  eventually curl --silent --fail --request PUT --data yes "http://$1:8888/buckets/bucket/ready"
  eventually curl --silent --cacert ca.crt "https://$1:8443"
}
