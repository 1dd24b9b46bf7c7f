# Runs Envoy beside each proxy. It has its own Pod, so it keeps serving while the proxy's Pod is
# replaced. During an update, the old and the new Envoy share their ports.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fairlead-envoy
  namespace: fairlead-hosts
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: envoy
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: envoy
  # The old Envoy keeps accepting connections until the new one has served for this long.
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fairlead
        app.kubernetes.io/component: envoy
    spec:
      nodeSelector:
        fairlead.dev/proxy-pool: edge
      tolerations:
      - {key: fairlead.dev/proxy-pool, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      hostNetwork: true
      # Envoy resolves only the name of an OpenTelemetry collector, which can be a Service.
      dnsPolicy: ClusterFirstWithHostNet
      priorityClassName: system-node-critical
      # This must exceed --shutdown-timeout by 10 seconds.
      terminationGracePeriodSeconds: 130
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        # SELinux denies the default container type access to the proxy's sockets.
        seLinuxOptions: {type: spc_t}
      containers:
      - name: envoy
        image: envoyproxy/envoy:distroless-v1.40.2
        imagePullPolicy: IfNotPresent
        # The image's own working directory is accessible only to its default user.
        workingDir: /
        # The supervisor drains Envoy on SIGTERM, and exits if Envoy hangs. Envoy sheds load near the memory limit.
        command: [/supervisor/fairlead, envoy, run, --memory-limit=$(MEMORY_LIMIT), "--health-address=127.0.0.1:9444", --shutdown-timeout=120s]
        # Only components that see no requests log warnings and errors. The others would quote queries.
        args: [--, envoy, --config-path, /etc/envoy/envoy.json, --disable-hot-restart, --ignore-unknown-dynamic-fields,
          --log-level, critical, --component-log-level, "main:warn,config:warn,upstream:warn,runtime:warn,conn_handler:warn"]
        env:
        - name: MEMORY_LIMIT
          valueFrom: {resourceFieldRef: {resource: limits.memory}}
        - name: ENVOY_ID
          valueFrom: {fieldRef: {fieldPath: metadata.uid}}
        # A restart would not help an Envoy that waits for its proxy.
        startupProbe:
          exec: {command: [/supervisor/fairlead, envoy, wait, --timeout=20s]}
          periodSeconds: 2
          timeoutSeconds: 30
          failureThreshold: 1000000
        # The supervisor answers, so this fails only if the whole container is frozen.
        livenessProbe:
          httpGet: {host: 127.0.0.1, port: 9444}
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 12
          terminationGracePeriodSeconds: 1
        # On a busy node, Envoy gets CPU time in proportion to this request. Raise it for heavy TLS traffic.
        resources:
          requests: {cpu: 250m, memory: 128Mi}
          limits: {memory: 2Gi}
        securityContext:
          # The proxy admits only this group to its socket.
          runAsGroup: 65529
          runAsUser: 65529
          runAsNonRoot: true
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
        volumeMounts:
        - {name: config, mountPath: /etc/envoy, readOnly: true}
        - {name: sockets, mountPath: /run/fairlead/envoy}
        - {name: supervisor, mountPath: /supervisor/fairlead, readOnly: true}
      volumes:
      # The proxy publishes this file, so that a new Fairlead image does not replace this Pod.
      # A container keeps the version with which it started.
      - name: supervisor
        hostPath: {path: /var/lib/fairlead/envoy-supervisor, type: File}
      - name: config
        configMap: {name: fairlead-envoy}
      # The Pod waits until the proxy has prepared this directory.
      - name: sockets
        hostPath: {path: /run/fairlead/envoy, type: Directory}
