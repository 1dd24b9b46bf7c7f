# Two managers: one leads, the other takes over within seconds. What is served needs neither.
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
      containers:
      - name: manager
        image: fairlead
        imagePullPolicy: IfNotPresent
        args:
        - manager
        - --log-format=json
        - --metrics-address=:8443
        - --metrics-secure
        - --health-address=:8081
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
        # With 2,000 LoadBalancers: 84 MB, and a twentieth of a processor while nothing changes; with 4,000: 135 MB. No limits: a
        # burst may take what is free, and what one tenant stores must not stop the managers of all.
        resources:
          requests: {cpu: 100m, memory: 192Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      # On hosts of their own where there are two, and in zones of their own.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: fairlead
                  app.kubernetes.io/component: manager
      topologySpreadConstraints:
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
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
