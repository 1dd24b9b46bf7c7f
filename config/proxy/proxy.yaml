# Proxies need host networking. Anyone who can create Pods here can act as a proxy.
apiVersion: v1
kind: Namespace
metadata:
  name: fairlead-hosts
  labels:
    pod-security.kubernetes.io/enforce: privileged
---
# Runs a proxy on each node labeled fairlead.dev/proxy-pool=edge. With the nftables data plane, the kernel
# keeps forwarding while a Pod is replaced. The builtin data plane would drop connections.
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
  # A proxy is ready before it has heard its peers. The next one must keep running until it has.
  minReadySeconds: 3
  # Update one proxy at a time. A restarting proxy applies no changes and delays address releases.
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
        fairlead.dev/proxy-pool: edge
      tolerations:
      - {key: fairlead.dev/proxy-pool, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      hostNetwork: true
      # Resolve the DNS names of targets with the node's name servers.
      dnsPolicy: Default
      priorityClassName: system-node-critical
      serviceAccountName: fairlead-proxy
      # A proxy that is removed from its node drains connections for up to 30 s, and waits for a slow hub.
      terminationGracePeriodSeconds: 180
      enableServiceLinks: false
      securityContext:
        # The proxy shares /run/fairlead/envoy with Envoy's group.
        supplementalGroups: [65529]
        # SELinux denies the default container type access to host paths.
        seLinuxOptions: {type: spc_t}
      containers:
      - name: proxy
        image: fairlead
        imagePullPolicy: IfNotPresent
        args:
        - proxy
        - --name=$(NODE_NAME)
        - --pool=edge
        - --zone=$(ZONE)
        - --address=$(HOST_IPS)
        - --dataplane=nftables
        - --daemonset=fairlead-proxy
        - --state-dir=/var/lib/fairlead
        - --log-format=json
        - --metrics-address=[$(HOST_IP)]:9443
        - --metrics-secure
        # With any HTTP data plane, so that Envoy can start before the proxy switches to it.
        - --publish-envoy-supervisor
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: HOST_IP
          valueFrom: {fieldRef: {fieldPath: status.hostIP}}
        - name: HOST_IPS
          valueFrom: {fieldRef: {fieldPath: status.hostIPs}}
        # Kubernetes 1.35 and later copy the Node's zone label to Pods. On older versions, ZONE is empty
        # and the proxy ignores zones.
        - name: ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        livenessProbe:
          httpGet: {path: /healthz, port: 9443, scheme: HTTPS}
          periodSeconds: 20
          timeoutSeconds: 10
        readinessProbe:
          httpGet: {path: /readyz, port: 9443, scheme: HTTPS}
          periodSeconds: 5
        # The request is sized for 10,000 LoadBalancers. There are no limits, because an OOM-killed
        # proxy applies no changes until it restarts.
        resources:
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          runAsUser: 0
          # Only this group and Envoy's can connect through tunnels. The kubelet's probes have the group 0.
          runAsGroup: 65528
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          # NET_ADMIN manages rules and addresses, NET_RAW announces addresses and resets connections,
          # and NET_BIND_SERVICE serves Ingresses.
          capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE]}
          seccompProfile: {type: RuntimeDefault}
        volumeMounts:
        - {name: state, mountPath: /var/lib/fairlead}
        - {name: runtime, mountPath: /run/fairlead}
      volumes:
      - name: state
        hostPath: {path: /var/lib/fairlead, type: DirectoryOrCreate}
      - name: runtime
        hostPath: {path: /run/fairlead, type: DirectoryOrCreate}
