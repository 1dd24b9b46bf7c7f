# The tenant's end of the tunnel. Each Pod's ordinal selects its key, so there are exactly two replicas.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fairlead-connector
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: connector
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: connector
  serviceName: fairlead-connector
  # A connector must be replaced even while the other one is down. Updates still go one at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fairlead
        app.kubernetes.io/component: connector
    spec:
      serviceAccountName: fairlead-connector
      # The process exits after --shutdown-timeout at the latest. The rest leaves room to raise that flag.
      terminationGracePeriodSeconds: 600
      tolerations:
      - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      containers:
      - name: connector
        image: fairlead
        imagePullPolicy: IfNotPresent
        args:
        - connector
        - --name=$(POD_NAME)
        - --memory-limit=$(MEMORY_LIMIT)
        - --log-format=json
        - --metrics-address=:8443
        - --metrics-secure
        - --health-address=:8081
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: MEMORY_LIMIT
          valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: "1"}}
        ports:
        - {name: metrics, containerPort: 8443}
        - {name: health, containerPort: 8081}
        livenessProbe:
          httpGet: {path: /healthz, port: health}
          periodSeconds: 20
          timeoutSeconds: 10
        readinessProbe:
          httpGet: {path: /readyz, port: health}
          periodSeconds: 5
        # Every packet of the tunnel passes through this process. On a busy node, it gets CPU time in
        # proportion to this request, and a smaller one delays requests by seconds.
        resources:
          requests: {cpu: 500m, memory: 128Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      # The replicas share a node only if the cluster has no other. While one of two nodes is drained, a replica
      # waits for it, because Kubernetes would not move that replica back. If taints always exclude all other nodes,
      # add "nodeTaintsPolicy: Honor".
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: fairlead
            app.kubernetes.io/component: connector
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: fairlead
            app.kubernetes.io/component: connector
