# Two managers run with leader election. Existing load balancers keep working without them.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: fairlead-manager
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: manager
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: manager
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fairlead
        app.kubernetes.io/component: manager
    spec:
      serviceAccountName: fairlead-manager
      tolerations:
      - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      containers:
      - name: manager
        image: fairlead
        imagePullPolicy: IfNotPresent
        args:
        - manager
        - --log-format=json
        - --metrics-address=:8443
        - --metrics-secure
        - --traffic-address=:8444
        - --health-address=:8081
        ports:
        - {name: metrics, containerPort: 8443}
        - {name: traffic, containerPort: 8444}
        - {name: health, containerPort: 8081}
        livenessProbe:
          httpGet: {path: /healthz, port: health}
          periodSeconds: 20
          timeoutSeconds: 10
        readinessProbe:
          httpGet: {path: /readyz, port: health}
          periodSeconds: 5
        # The manager uses 84 MB and 50m CPU when idle with 2,000 LoadBalancers, and 135 MB with 4,000.
        # There are no limits, so that bursts can use spare capacity and one tenant's objects cannot get
        # the manager OOM-killed.
        resources:
          requests: {cpu: 100m, memory: 256Mi}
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
        matchLabelKeys: [pod-template-hash]
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: fairlead
            app.kubernetes.io/component: manager
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        matchLabelKeys: [pod-template-hash]
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: fairlead
            app.kubernetes.io/component: manager
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fairlead-manager
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: manager
spec:
  minAvailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: manager
---
# Proxies, agents and users exchange traffic data with the manager through the API server's Service proxy.
apiVersion: v1
kind: Service
metadata:
  name: fairlead-manager-traffic
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: manager
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: manager
  ports:
  - {name: traffic, port: 8444, targetPort: traffic}
