# A proxy that the kubelet starts without any API server. "fairlead proxy join --install=static-pod"
# writes this manifest, sets the image, and adds --name, --pool and --zone.
apiVersion: v1
kind: Pod
metadata:
  name: fairlead-proxy
  namespace: kube-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: proxy
spec:
  hostNetwork: true
  dnsPolicy: Default
  # Without an API server, the kubelet cannot look the class up.
  priority: 2000001000
  priorityClassName: system-node-critical
  enableServiceLinks: false
  securityContext:
    seLinuxOptions: {type: spc_t}
  containers:
  - name: host-proxy
    image: fairlead
    imagePullPolicy: IfNotPresent
    args:
    - proxy
    - --dataplane=nftables
    - --http-dataplane=builtin
    - --kubeconfig=/etc/fairlead/hub.kubeconfig
    - --token-lifetime=720h
    - --state-dir=/var/lib/fairlead
    - --log-format=json
    - --metrics-address=127.0.0.1:9443
    livenessProbe:
      httpGet: {host: 127.0.0.1, path: /healthz, port: 9443}
      periodSeconds: 20
      timeoutSeconds: 10
    readinessProbe:
      httpGet: {host: 127.0.0.1, path: /readyz, port: 9443}
      periodSeconds: 5
    resources:
      requests: {cpu: 100m, memory: 256Mi}
    securityContext:
      runAsUser: 0
      runAsGroup: 65528
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE]}
      seccompProfile: {type: RuntimeDefault}
    volumeMounts:
    - {name: identity, mountPath: /etc/fairlead, readOnly: true}
    - {name: state, mountPath: /var/lib/fairlead}
    - {name: runtime, mountPath: /run/fairlead}
  volumes:
  - name: identity
    hostPath: {path: /etc/fairlead, type: Directory}
  - name: state
    hostPath: {path: /var/lib/fairlead, type: DirectoryOrCreate}
  - name: runtime
    hostPath: {path: /run/fairlead, type: DirectoryOrCreate}
