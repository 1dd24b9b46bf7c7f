# Proxies need their hosts' network. No account of this namespace has any right.
apiVersion: v1
kind: Namespace
metadata:
  name: fairlead-hosts
  labels:
    pod-security.kubernetes.io/enforce: privileged
---
# A proxy on each host with the label fairlead.dev/pool=edge, of the pool edge, with the data plane nftables: the kernel carries
# the traffic, and goes on while a Pod is replaced. (With builtin a DaemonSet would cut connections: docs/running-proxies.md.)
#
# Each host has its proxy's own identity in /etc/fairlead/hub.kubeconfig, of the ServiceAccount fairlead-proxies/NAME of the hub, where
# NAME is the Node's.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fairlead-proxy
  namespace: fairlead-hosts
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: proxy
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: proxy
  # One after the other: meanwhile nothing that changes takes effect on its host, and no address that is given up is free.
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fairlead
        app.kubernetes.io/component: proxy
    spec:
      nodeSelector:
        fairlead.dev/pool: edge
      tolerations:
      - {key: fairlead.dev/pool, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      hostNetwork: true
      # Targets' names are looked up by the host's own name servers.
      dnsPolicy: Default
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      enableServiceLinks: false
      containers:
      - name: proxy
        image: fairlead
        imagePullPolicy: IfNotPresent
        args:
        - proxy
        - --name=$(NODE_NAME)
        - --pool=edge
        - --zone=$(ZONE)
        - --address=$(HOST_IP)
        - --dataplane=nftables
        - --kubeconfig=/etc/fairlead/hub.kubeconfig
        - --state-dir=/var/lib/fairlead
        - --log-format=json
        - --metrics-address=$(HOST_IP):9443
        - --metrics-secure
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: HOST_IP
          valueFrom: {fieldRef: {fieldPath: status.hostIP}}
        # Kubernetes from 1.35 on gives Pods their Node's zone; before it is empty, and all zones are served alike.
        - name: ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        livenessProbe:
          httpGet: {path: /healthz, port: 9443, scheme: HTTPS}
          periodSeconds: 20
          timeoutSeconds: 10
        readinessProbe:
          httpGet: {path: /readyz, port: 9443, scheme: HTTPS}
          periodSeconds: 5
        # With 4,000 LoadBalancers: 140 MB. No limits: whoever is killed for its memory changes nothing for a while.
        resources:
          requests: {cpu: 100m, memory: 192Mi}
        securityContext:
          runAsUser: 0
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          # Rules and addresses; segments into connections that are cut; the network namespace that it serves.
          capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, SYS_ADMIN]}
          seccompProfile: {type: RuntimeDefault}
        volumeMounts:
        - {name: identity, mountPath: /etc/fairlead, readOnly: true}
        - {name: state, mountPath: /var/lib/fairlead}
      volumes:
      - name: identity
        hostPath: {path: /etc/fairlead, type: Directory}
      - name: state
        hostPath: {path: /var/lib/fairlead, type: DirectoryOrCreate}
