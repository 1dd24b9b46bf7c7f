# A static Pod that runs a proxy from its checkpoint while the hub's API server is down.
# See docs/guides/power-cut.md. The settings must match those of the DaemonSet fairlead-proxy.
apiVersion: v1
kind: Pod
metadata:
  name: fairlead-proxy-offline
  namespace: fairlead-hosts
spec:
  hostNetwork: true
  dnsPolicy: Default
  priorityClassName: system-node-critical
  securityContext:
    seLinuxOptions: {type: spc_t}
  containers:
  - name: proxy
    image: IMAGE
    imagePullPolicy: IfNotPresent
    args:
    - proxy
    - --name=$(NODE_NAME)
    - --pool=edge
    - --address=$(HOST_IPS)
    - --dataplane=nftables
    - --http-dataplane=builtin
    - --start-alone
    - --state-dir=/var/lib/fairlead
    - --kubeconfig=/var/lib/fairlead/offline.kubeconfig
    - --metrics-address=127.0.0.1:9443
    env:
    - name: NODE_NAME
      valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
    - name: HOST_IPS
      valueFrom: {fieldRef: {fieldPath: status.hostIPs}}
    resources:
      requests: {cpu: 100m, memory: 256Mi}
    securityContext:
      runAsUser: 0
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE]}
      seccompProfile: {type: RuntimeDefault}
    volumeMounts:
    - {name: state, mountPath: /var/lib/fairlead}
    - {name: runtime, mountPath: /run/fairlead}
  volumes:
  - name: state
    hostPath: {path: /var/lib/fairlead, type: Directory}
  - name: runtime
    hostPath: {path: /run/fairlead, type: DirectoryOrCreate}
