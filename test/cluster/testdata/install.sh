# Installs Fairlead as docs/getting-started.md does, plus the Deployment "web", in the contexts "hub" and
# "tenant". The arguments are the command prefix that runs a program on the hub's node.
set -euo pipefail
IMAGE=fairlead:latest
eval "$(sed -n '/^deploy()/,/^```/{/^```/!p}' docs/getting-started.md)" # deploy and hub_kubeconfig
hub() { kubectl --context hub "$@"; }

deploy hub config/default
for c in hub tenant; do
  kubectl --context $c taint node -l node-role.kubernetes.io/control-plane node-role.kubernetes.io/control-plane-
  kubectl --context $c label node --all node.kubernetes.io/exclude-from-external-load-balancers-
  kubectl --context $c apply -f - <<END
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 300
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}, matchLabelKeys: [pod-template-hash]}
      containers:
      - name: web
        image: $ECHO_IMAGE
        ports: [{name: http, containerPort: 8080}]
        resources: {requests: {cpu: 100m}}
        readinessProbe: {httpGet: {port: http}, periodSeconds: 1, timeoutSeconds: 5}
        lifecycle: {preStop: {sleep: {seconds: 5}}}
END
done
hub -n fairlead-system rollout status deployment/fairlead-manager --timeout=3m
hub apply -f - <<END
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: public}
spec: {ranges: [$RANGE]}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: edge}
spec: {proxy: {pool: edge}, addressPools: [public]}
END

hub -n fairlead-proxies create serviceaccount "$NODE"
hub_kubeconfig fairlead-proxies "$NODE" | "$@" install -Dm600 /dev/stdin /etc/fairlead/hub.kubeconfig
hub label node "$NODE" fairlead.dev/pool=edge
deploy hub config/proxy

for c in hub tenant; do
  hub apply -f - <<END
apiVersion: fairlead.dev/v1alpha1
kind: Tenant
metadata: {name: $c}
spec: {targetCIDRs: [$TARGET_CIDRS], defaultClass: edge}
END
  hub wait tenant/$c --for=condition=Ready --timeout=2m
  deploy $c config/agent
  hub_kubeconfig $c fairlead-agent |
    kubectl --context $c -n fairlead-system create secret generic fairlead-hub --from-file=kubeconfig=/dev/stdin
done

hub -n fairlead-hosts rollout status daemonset/fairlead-proxy --timeout=3m
for c in hub tenant; do
  kubectl --context $c -n fairlead-system rollout status deployment/fairlead-agent --timeout=3m
  kubectl --context $c rollout status deployment/web --timeout=3m
done
