# A Cluster of real kubeadm nodes, with no endpoint. The test replaces $VERSION and $POD_CIDR.
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: my-cluster
  annotations: {loadbalancer.cluster.x-k8s.io/class: control-planes}
spec:
  clusterNetwork:
    pods: {cidrBlocks: [$POD_CIDR]}
  controlPlaneRef: {apiGroup: controlplane.cluster.x-k8s.io, kind: KubeadmControlPlane, name: my-cluster-control-plane}
  infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: NamespaceCluster, name: my-cluster}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: NamespaceCluster
metadata: {name: my-cluster}
spec: {}
---
# Like Metal3. The first address is on a network that the load balancers cannot reach.
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: NamespaceMachineTemplate
metadata: {name: waits-for-node}
spec:
  template:
    spec: {provisionedAfter: Node, reportUnreachableAddress: true}
---
# Like Proxmox.
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: NamespaceMachineTemplate
metadata: {name: waits-for-bootstrap}
spec:
  template:
    spec: {provisionedAfter: Bootstrap}
---
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: KubeadmControlPlane
metadata:
  name: my-cluster-control-plane
  annotations: {controlplane.cluster.x-k8s.io/skip-coredns: ""}
spec:
  replicas: 3
  version: $VERSION
  machineTemplate:
    spec:
      infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: NamespaceMachineTemplate, name: waits-for-node}
  kubeadmConfigSpec:
    # The timeouts and the Go settings allow for four control plane nodes on two cores.
    clusterConfiguration:
      imageRepository: test.invalid
      encryptionAlgorithm: ECDSA-P256
      apiServer:
        extraEnvs: &frugal [{name: GOGC, value: "400"}, {name: GOMAXPROCS, value: "1"}]
      etcd:
        local:
          extraEnvs: *frugal
          imageTag: 3.7.0
          extraArgs:
          - {name: unsafe-no-fsync, value: "true"}
          - {name: heartbeat-interval, value: "250"}
          - {name: election-timeout, value: "5000"}
      controllerManager:
        extraEnvs: *frugal
        extraArgs:
        - {name: allocate-node-cidrs, value: "false"}
        - {name: leader-elect-lease-duration, value: 40s}
        - {name: leader-elect-renew-deadline, value: 30s}
      scheduler:
        extraEnvs: *frugal
        extraArgs:
        - {name: leader-elect-lease-duration, value: 40s}
        - {name: leader-elect-renew-deadline, value: 30s}
    files:
    - path: /etc/kubernetes/patches/kubeletconfiguration.yaml
      content: 'providerID: "{{ ds.meta_data.provider_id }}"'
    preKubeadmCommands:
    - '[ ! -e /run/kubeadm/kubeadm.yaml ] || cat /etc/kubernetes/components.yaml >>/run/kubeadm/kubeadm.yaml'
    initConfiguration:
      skipPhases: [preflight, addon/coredns]
      patches: {directory: /etc/kubernetes/patches}
    joinConfiguration:
      skipPhases: [preflight]
      patches: {directory: /etc/kubernetes/patches}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachineDeployment
metadata: {name: my-cluster-workers}
spec:
  clusterName: my-cluster
  replicas: 1
  selector: {matchLabels: {pool: workers}}
  template:
    metadata:
      labels: {pool: workers}
    spec:
      clusterName: my-cluster
      version: $VERSION
      bootstrap:
        configRef: {apiGroup: bootstrap.cluster.x-k8s.io, kind: KubeadmConfigTemplate, name: my-cluster-workers}
      infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: NamespaceMachineTemplate, name: waits-for-node}
---
apiVersion: bootstrap.cluster.x-k8s.io/v1beta2
kind: KubeadmConfigTemplate
metadata: {name: my-cluster-workers}
spec:
  template:
    spec:
      files:
      - path: /etc/kubernetes/patches/kubeletconfiguration.yaml
        content: 'providerID: "{{ ds.meta_data.provider_id }}"'
      joinConfiguration:
        skipPhases: [preflight]
        patches: {directory: /etc/kubernetes/patches}
