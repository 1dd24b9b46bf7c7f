#!/usr/bin/env bash
# acme.sh HOSTNAME ADDRESS: gets a certificate from Pebble and renews it, with the objects that
# cert-manager creates for HTTP-01. The ACME client is dehydrated, which calls this script as its hook.
set -euo pipefail

# expect WANT URL [FLAG...] waits until curl prints WANT. It does not follow redirects.
expect() {
  local got
  for _ in {1..300}; do
    got=$(curl -sS -m 5 --resolve "$host:80:$address" --resolve "$host:443:$address" "${@:2}" 2>&1) || true
    [[ $got != *"$1"* ]] || return 0
    sleep .2
  done
  echo "$2: got '$got', want '$1'" >&2
  return 1
}

deploy_challenge() {
  local path=/.well-known/acme-challenge/$2
  kubectl create -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: $solver, labels: {solver: $solver}}
spec:
  containers: [{name: solver, image: $ECHO_IMAGE, env: [{name: KEY_AUTHORIZATION, value: "$3"}]}]
---
apiVersion: v1
kind: Service
metadata: {name: $solver}
spec: {type: NodePort, selector: {solver: $solver}, ports: [{name: http, port: 8089, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: $solver
  annotations: {nginx.ingress.kubernetes.io/whitelist-source-range: "0.0.0.0/0,::/0"}
spec:
  ingressClassName: fairlead
  rules:
  - host: $host
    http:
      paths: [{path: "$path", pathType: $path_type, backend: {service: {name: $solver, port: {number: 8089}}}}]
END
  expect "$3" "http://$host$path" # cert-manager's self check
}

clean_challenge() { kubectl delete ingress,service,pod "$solver" --wait=false; }

deploy_cert() { kubectl create secret tls acme-tls --key "$2" --cert "$4" --dry-run=client -o yaml | kubectl apply -f -; }

if [[ ${solver:-} ]]; then
  case $1 in deploy_challenge | clean_challenge | deploy_cert) "$@" ;; esac
  exit
fi

export host=$1 address=$2
hook=$(realpath "$0") dir=$(mktemp -d)
trap 'kill $(jobs -p); rm -r "$dir"' EXIT
cd "$dir"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key -out api.crt \
  -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1 2>/dev/null
echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
  "certificate": "api.crt", "privateKey": "api.key", "httpPort": 80}}' >pebble.json
pebble-challtestsrv -defaultIPv4 "$address" -defaultIPv6 '' -dns01 127.0.0.1:8053 -management 127.0.0.1:8055 \
  -http01 '' -https01 '' -tlsalpn01 '' >/dev/null &
PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0 pebble -config pebble.json -dnsserver 127.0.0.1:8053 >&2 &
curl -fs --retry 30 --retry-delay 1 --retry-connrefused --cacert api.crt -o root.crt https://127.0.0.1:15000/roots/0
echo "CA=https://127.0.0.1:14000/dir CURL_OPTS='--cacert $dir/api.crt' WELLKNOWN=$dir KEYSIZE=2048" >config

# issue NAME PATH_TYPE waits until the Ingress serves a new certificate that Pebble has signed.
issue() {
  solver=$1 path_type=$2 dehydrated --config "$dir/config" --cron --accept-terms --force --domain "$host" --hook "$hook" >&2
  openssl x509 -in "certs/$host/cert.pem" -noout -pubkey >public.pem
  expect '"kubeadm"' "https://$host/" --cacert root.crt --pinnedpubkey public.pem
  expect "308 https://$host/" "http://$host/" -w '%{http_code} %{redirect_url}'
}

kubectl create ingress acme --class fairlead --rule "$host/*=shop:80,tls=acme-tls" \
  --annotation nginx.ingress.kubernetes.io/ssl-redirect=true
issue solver-1 ImplementationSpecific
issue solver-2 Exact # The redirect is now active. cert-manager uses Exact since version 1.18.
kubectl delete ingress/acme secret/acme-tls
