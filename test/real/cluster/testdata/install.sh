# Installs the charts and the Deployment "web" in the contexts "hub" and "tenant".
set -euo pipefail
kubectl --context hub label node --all fairlead.dev/proxy-pool=edge
helm --kube-context hub install fairlead charts/fairlead -n fairlead --create-namespace \
  --set image=fairlead:latest --set "addresses={$RANGE}" --set addressesPerTenant=1000 --set envoy.resources.requests.cpu=500m \
  --set agent.targetType=NodePort --set 'proxy.nodeSelector.fairlead\.dev/proxy-pool=edge'
for c in hub tenant; do
  kubectl --context $c taint node -l node-role.kubernetes.io/control-plane node-role.kubernetes.io/control-plane-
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
token=$(fairlead token create tenant tenant --context hub --target-cidr "$TARGET_CIDRS")
helm --kube-context tenant install fairlead-agent charts/fairlead-agent -n fairlead --create-namespace \
  --set image=fairlead:latest --set "joinToken=$token" \
  --set agent.podSecurityContext.runAsUser=1000680000,agent.podSecurityContext.runAsGroup=0

kubectl --context hub -n fairlead-hosts rollout status daemonset/fairlead-{proxy,envoy} --timeout=3m
for c in hub tenant; do
  kubectl --context $c -n fairlead-system rollout status deployment/fairlead-agent --timeout=3m
  kubectl --context $c rollout status deployment/web --timeout=3m
done
