# Installs Fairlead with Envoy, and the Ingresses open.example.com and private.example.com.
set -euo pipefail
kubectl taint node -l node-role.kubernetes.io/control-plane node-role.kubernetes.io/control-plane-
helm install fairlead charts/fairlead -n fairlead --create-namespace --set image=fairlead:latest --set "addresses={$RANGE}" --wait \
  --set ingress.enabled=true,manager.replicas=1,agent.replicas=1 --set envoy.shutdownTimeoutSeconds="$DRAIN_SECONDS"

kubectl run web --image "$ECHO_IMAGE" --port 8080 --expose
kubectl create secret generic users --from-literal auth="alice:$(openssl passwd -apr1 secret)"
kubectl create ingress open --class fairlead --rule 'open.example.com/*=web:8080'
kubectl create ingress private --class fairlead --rule 'private.example.com/*=web:8080' \
  --annotation nginx.ingress.kubernetes.io/auth-type=basic --annotation nginx.ingress.kubernetes.io/auth-secret=users
kubectl wait ingress --all --for=jsonpath='{.status.loadBalancer.ingress[0].ip}' --timeout=2m
