{{/*
The charts have no copies of the manifests. They read the files in config/ and change a few fields.
*/}}

{{/*
fairlead.isRelease prints "true" if Helm or Flux manages a release, and nothing for "helm template" and Argo CD,
which cannot read the cluster. Their output must have no hooks: kubectl would start the uninstall Job at once,
and Argo CD would run the upgrade Job before its namespace exists.
*/}}
{{- define "fairlead.isRelease" -}}
{{- if lookup "v1" "Namespace" "" "kube-system" }}true{{ end -}}
{{- end -}}

{{/*
fairlead.checkVersions fails if Helm is too old, or Kubernetes is too old for .role. The charts have no kubeVersion, because
it would break "helm template": without a cluster, Helm knows no kinds and assumes a version such as 1.29.0.
*/}}
{{- define "fairlead.checkVersions" -}}
{{- $oldest := dict "hub" "1.32" "tenant" "1.30" "helm" "3.14" -}}
{{- $helm := .root.Capabilities.HelmVersion.Version -}}
{{- if semverCompare (print "<" $oldest.helm) (regexFind `\d+\.\d+` $helm | default $oldest.helm) -}}
{{- fail (printf "Fairlead needs Helm %s or later, but this is Helm %s" $oldest.helm $helm) -}}
{{- end -}}
{{- $kubernetes := .root.Capabilities.KubeVersion.Version -}}
{{- $isAssumed := and (hasSuffix ".0" $kubernetes) (not (.root.Capabilities.APIVersions.Has "v1/Service")) -}}
{{- if and (not $isAssumed) (semverCompare (print "<" (get $oldest .role)) (regexFind `\d+\.\d+` $kubernetes)) -}}
{{- fail (printf "a Fairlead %s needs Kubernetes %s or later, but the cluster runs %s" .role (get $oldest .role) $kubernetes) -}}
{{- end -}}
{{- end -}}

{{/* fairlead.files prints the objects of the files that match .glob, except the kinds in .skip. */}}
{{- define "fairlead.files" -}}
{{- range $path, $_ := .root.Files.Glob .glob -}}
{{- if eq (base $path) "traffic.yaml" -}}
{{- /* Helm creates roles before policies, but keeps the order in a List. This role is unsafe without its policy. */ -}}
{{- $items := list -}}
{{- range $.root.Files.Get $path | splitList "\n---\n" }}{{ $items = append $items (fromYaml .) }}{{ end }}
---
{{ toYaml (dict "apiVersion" "v1" "kind" "List" "items" $items) }}
{{- else if ne (base $path) "kustomization.yaml" -}}
{{- range $.root.Files.Get $path | splitList "\n---\n" -}}
{{- $object := fromYaml . -}}
{{- $isReleaseNamespace := and (eq $object.kind "Namespace") (eq $object.metadata.name $.root.Release.Namespace) (include "fairlead.isRelease" $.root) -}}
{{- if not (or $isReleaseNamespace (has $object.kind $.skip) (has (printf "%s/%s" $object.kind $object.metadata.name) $.skip)) }}
---
{{- if eq $object.kind "CustomResourceDefinition" }}
{{- /* Deleting a CRD deletes the users' objects. The file has the annotation that makes Helm keep it. */}}
{{- $_ := set $object.metadata.annotations "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" }}
{{- $_ = set $object.metadata.annotations "kustomize.toolkit.fluxcd.io/prune" "disabled" }}
{{ toYaml $object }}
{{- else if eq $object.kind "IngressClass" }}
{{- /* If Argo CD deleted it before the agent, the agent would stop serving its Ingresses. */}}
{{- $_ := set $object.metadata "annotations" (merge (dict "argocd.argoproj.io/sync-options" "Delete=false") ($object.metadata.annotations | default dict)) }}
{{ toYaml $object }}
{{- else if eq $object.metadata.name "fairlead-agent-objects" }}
{{- $prefix := "fairlead.dev" }}
{{- range regexFindAll `--class-prefix[= ]\S+` (join " " $.root.Values.agent.extraArgs) -1 }}
{{- $prefix = regexReplaceAll `^--class-prefix[= ]` . "" }}
{{- end }}
{{ replace `"'fairlead.dev'"` (squote $prefix | quote) . }}
{{- else }}
{{ . }}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* fairlead.ingressObjects prints what an agent needs for Ingresses and Gateways. */}}
{{- define "fairlead.ingressObjects" -}}
{{- $namespaces := .Values.ingress.secretNamespaces | default list -}}
{{- $skip := ternary list (list "ClusterRoleBinding/fairlead-agent-secrets") (empty $namespaces) -}}
{{ include "fairlead.files" (dict "root" . "glob" "config/rbac/ingress/*.yaml" "skip" $skip) }}
{{ include "fairlead.files" (dict "root" . "glob" "config/crd/tenant/*.yaml" "skip" list) }}
{{- range $namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: fairlead-agent-secrets, namespace: {{ quote . }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-agent-secrets}
subjects: [{kind: ServiceAccount, name: fairlead-agent, namespace: fairlead-system}]
{{- end }}
{{- end -}}

{{/* fairlead.override replaces fields of the map .key in .object with .fields. A null removes its field. */}}
{{- define "fairlead.override" -}}
{{- $result := get .object .key | default dict -}}
{{- range $name, $value := .fields -}}
{{- if kindIs "invalid" $value }}{{ $_ := unset $result $name }}{{ else }}{{ $_ := set $result $name $value }}{{ end -}}
{{- end -}}
{{- if $result }}{{ $_ := set .object .key $result }}{{ end -}}
{{- end -}}

{{/* fairlead.customizePod applies the .values that every workload has to the Pod template .template. */}}
{{- define "fairlead.customizePod" -}}
{{- $pod := .template.spec -}}
{{- $container := first $pod.containers -}}
{{- $metadata := .template.metadata -}}
{{- /* The chart's labels and annotations win, because selectors and rollouts depend on them. */ -}}
{{- with .values.podLabels }}{{ $_ := set $metadata "labels" (merge ($metadata.labels | default dict) .) }}{{ end -}}
{{- with .values.podAnnotations }}{{ $_ := set $metadata "annotations" (merge ($metadata.annotations | default dict) .) }}{{ end -}}
{{- include "fairlead.override" (dict "object" $pod "key" "securityContext" "fields" .values.podSecurityContext) -}}
{{- include "fairlead.override" (dict "object" $container "key" "securityContext" "fields" .values.securityContext) -}}
{{- with .values.priorityClassName }}{{ $_ := set $pod "priorityClassName" . }}{{ end -}}
{{- with .values.resources }}{{ $_ := set $container "resources" . }}{{ end -}}
{{- range $variable := .values.env -}}
{{- $others := list -}}
{{- range $container.env }}{{ if ne .name $variable.name }}{{ $others = append $others . }}{{ end }}{{ end -}}
{{- $_ := set $container "env" (append $others $variable) -}}
{{- end -}}
{{- with .values.tolerations }}{{ $_ := set $pod "tolerations" (concat ($pod.tolerations | default list) .) }}{{ end -}}
{{- with .root.Values.imagePullSecrets }}{{ $_ := set $pod "imagePullSecrets" . }}{{ end -}}
{{- $_ := set $pod "nodeSelector" (merge (dict "kubernetes.io/os" "linux") (.values.nodeSelector | default dict)) -}}
{{- end -}}

{{/* fairlead.workload prints the workloads in .file with .values, .image and the additional .args. */}}
{{- define "fairlead.workload" -}}
{{- range .root.Files.Get .file | splitList "\n---\n" -}}
{{- $object := fromYaml . -}}
{{- if has $object.kind (list "Deployment" "DaemonSet" "StatefulSet") -}}
{{- $pod := $object.spec.template.spec -}}
{{- $container := first $pod.containers -}}
{{- $_ := set $container "image" ($.image | default (include "fairlead.image" $.root)) -}}
{{- $args := concat ($container.args | default list) ($.args | default list) ($.values.extraArgs | default list) -}}
{{- if $.without }}{{ $args = without $args $.without }}{{ end -}}
{{- if $args }}{{ $_ = set $container "args" $args }}{{ end -}}
{{- with $.values.replicas }}{{ $_ = set $object.spec "replicas" . }}{{ end -}}
{{- with $.affinity }}{{ $_ = set $pod "affinity" . }}{{ end -}}
{{- with $.annotations }}{{ $_ = set $object.spec.template.metadata "annotations" . }}{{ end -}}
{{- include "fairlead.customizePod" (dict "root" $.root "template" $object.spec.template "values" $.values) -}}
{{- if and (eq $object.kind "Deployment") (include "fairlead.isRelease" $.root) -}}
{{- /* Hooks cannot read Helm's Secrets, so they learn the running revision here. */ -}}
{{- $_ = set $object.metadata "annotations" (merge (dict "fairlead.dev/helm-revision" (toString $.root.Release.Revision)) ($object.metadata.annotations | default dict)) -}}
{{- end -}}
{{- if $pod.topologySpreadConstraints }}{{ include "fairlead.allowSharedNode" $pod }}{{ end -}}
{{- if $.without }}{{ $_ = unset $pod "volumes" }}{{ $_ = unset $container "volumeMounts" }}{{ end }}
---
{{ toYaml $object }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
fairlead.allowSharedNode edits a Pod spec so that its replicas can share a node if lasting taints exclude all other nodes,
as with "fairlead join". Taints with the prefix "node." are temporary.
*/}}
{{- define "fairlead.allowSharedNode" -}}
{{- $pod := . -}}
{{- $usable := 0 -}}
{{- $tainted := 0 -}}
{{- range $node := (lookup "v1" "Node" "" "").items -}}
{{- $selected := true -}}
{{- range $key, $value := $pod.nodeSelector -}}
{{- if ne (dig "labels" $key "" $node.metadata) (toString $value) }}{{ $selected = false }}{{ end -}}
{{- end -}}
{{- $excluded := false -}}
{{- range $taint := $node.spec.taints -}}
{{- $harmless := or (eq $taint.effect "PreferNoSchedule") (hasPrefix "node." $taint.key) -}}
{{- range $pod.tolerations -}}
{{- if and (eq (.key | default $taint.key) $taint.key) (eq (.effect | default $taint.effect) $taint.effect) }}{{ $harmless = true }}{{ end -}}
{{- end -}}
{{- if not $harmless }}{{ $excluded = true }}{{ end -}}
{{- end -}}
{{- if and $selected $excluded }}{{ $tainted = add1 $tainted }}{{ else if $selected }}{{ $usable = add1 $usable }}{{ end -}}
{{- end -}}
{{- if and (eq $usable 1) (gt $tainted 0) -}}
{{- range $pod.topologySpreadConstraints }}{{ $_ := set . "nodeTaintsPolicy" "Honor" }}{{ end -}}
{{- end -}}
{{- end -}}

{{- define "fairlead.image" -}}
{{ required "set the value image to your Fairlead image; see docs/getting-started.md" .Values.image }}
{{- end -}}

{{/*
fairlead.hook prints a Job that runs "fairlead hook .name .args" at the Helm event .event, and an account that has only
the RBAC .rules. Jobs of one event run in the order of .step, which defaults to 0.

Helm before 3.19 deletes no hook objects after a failure, so each Job deletes its own ClusterRoleBinding when it ends.
The weights make Helm create the next binding only after that Job has succeeded. The roles and bindings of a chart have
the same name, so each hook replaces what an earlier one has left. The accounts differ, so that a Job which Helm has
abandoned cannot use the role of a later one.
*/}}
{{- define "fairlead.hook" }}
{{- $name := print .root.Chart.Name "-hook" }}
{{- $weight := mul 2 (.step | default 0) }}
{{- $annotations := dict "helm.sh/hook" .event "helm.sh/hook-weight" (toString $weight) "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: fairlead-{{ .name }}, namespace: fairlead-system, annotations: {{ toJson $annotations }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $name }}, annotations: {{ toJson $annotations }}}
rules:
- {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [clusterrolebindings], resourceNames: [{{ $name }}], verbs: [delete]}
{{- if ne .event "pre-upgrade" }}
# These name the revision that recovers the release after a refusal.
- {apiGroups: [apps], resources: [deployments], resourceNames: [fairlead-manager, fairlead-agent], verbs: [get]}
{{- end }}
{{ .rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $name }}, annotations: {{ toJson $annotations }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: fairlead-{{ .name }}, namespace: fairlead-system}]
{{- $job := include "fairlead.hookJob" . | fromYaml }}
{{- $_ := set $job.metadata "annotations" (merge $job.metadata.annotations (dict "helm.sh/hook-weight" (add1 $weight | toString)) $annotations) }}
{{- $values := merge (pick .values "nodeSelector" "tolerations") (.root.Values.hooks | default dict) }}
{{- include "fairlead.customizePod" (dict "root" .root "template" $job.spec.template "values" $values) }}
---
{{ toYaml $job }}
{{- end -}}

{{- define "fairlead.hookJob" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: fairlead-{{ .name }}
  namespace: fairlead-system
  annotations:
    helm.sh/hook-output-log-policy: hook-failed{{ if eq .name "uninstall-hub" }},hook-succeeded{{ end }}
spec:
  backoffLimit: 0
  # Helm waits this long by default. A Pod that started later could act on a release that has been recovered.
  activeDeadlineSeconds: 300
  ttlSecondsAfterFinished: 3600
  template:
    metadata: {}
    spec:
      serviceAccountName: fairlead-{{ .name }}
      restartPolicy: Never
      tolerations:
      - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      containers:
      - name: hook
        image: {{ include "fairlead.image" .root | quote }}
        imagePullPolicy: IfNotPresent
        args:
        - hook
        - {{ .name }}
        - --helm-event={{ .event }}
        {{- range .args }}
        - {{ . }}
        {{- end }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
{{- end -}}

{{/* fairlead.agentRemovalRules prints the RBAC rules with which a hook stops the agent and cleans up after it. */}}
{{- define "fairlead.agentRemovalRules" -}}
- {apiGroups: [apps], resources: [deployments], resourceNames: [fairlead-agent], verbs: [get, delete]}
- {apiGroups: [""], resources: [services, services/status], verbs: [list, patch, delete]}
- {apiGroups: [networking.k8s.io], resources: [ingresses, ingresses/status], verbs: [list, patch]}
{{- range list "gatewayclasses" "gateways" "listenersets" "httproutes" "grpcroutes" "tlsroutes" "tcproutes" "udproutes" "backendtlspolicies" }}
- {apiGroups: [gateway.networking.k8s.io], resources: [{{ . }}], verbs: [list]}
- {apiGroups: [gateway.networking.k8s.io], resources: [{{ . }}/status], verbs: [update]}
{{- end }}
- {apiGroups: [gateway.fairlead.dev], resources: [routepolicies], verbs: [list]}
- {apiGroups: [gateway.fairlead.dev], resources: [routepolicies/status], verbs: [update]}
{{- end -}}

{{/* fairlead.agentCheckRules prints the RBAC rules with which a hook looks for fields that its agent does not know. */}}
{{- define "fairlead.agentCheckRules" -}}
- {apiGroups: [gateway.fairlead.dev], resources: [routepolicies], verbs: [list]}
- {apiGroups: [ingress.fairlead.dev], resources: [ingressclassparameters], verbs: [list]}
{{- end -}}

{{/*
fairlead.checkNamespace refuses a namespace that other people use. Helm keeps the release in Secrets there, and whoever can
write those chooses the image of the next upgrade or rollback.
*/}}
{{- define "fairlead.checkNamespace" -}}
{{- if include "fairlead.isRelease" . -}}
{{- $namespace := .Release.Namespace -}}
{{- if and .Release.IsInstall (eq $namespace "default") -}}
{{- fail "the release needs a namespace of its own, because any user who can write Secrets in \"default\" could choose Fairlead's image; add --namespace fairlead --create-namespace" -}}
{{- end -}}
{{- if has $namespace ((.Values.autoJoin).namespaces | default list) -}}
{{- fail (printf "autoJoin.namespaces lists %q, which holds this release; any user who can write a Cluster's Secrets there could choose Fairlead's image, so keep Clusters in another namespace" $namespace) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
fairlead.defaultController prints whether the agent serves Services without a class. Unless the values say so,
the setting of an installed or previous agent stays, and a first one leaves them to another load balancer, as with "fairlead join".
*/}}
{{- define "fairlead.defaultController" -}}
{{- $installed := lookup "apps/v1" "Deployment" "fairlead-system" "fairlead-agent" -}}
{{- $external := .Values.externalLoadBalancer | default dict -}}
{{- if kindIs "bool" .Values.agent.defaultController -}}
{{- if and .Values.agent.defaultController $external.enabled (not $external.loadBalancerClass) -}}
{{- fail "another load balancer serves the Services without a class; unset agent.defaultController, or set externalLoadBalancer.loadBalancerClass" -}}
{{- end -}}
{{ .Values.agent.defaultController }}
{{- else if $external.enabled -}}
false
{{- else if $installed -}}
{{ not (has "--default-controller=false" (first $installed.spec.template.spec.containers).args) }}
{{- else -}}
{{- $other := .Capabilities.APIVersions.Has "metallb.io/v1beta1" -}}
{{- $services := (lookup "v1" "Service" "" "").items -}}
{{- /* Every cluster has a Service, so an empty list means that lookup is unavailable, as in Argo CD. */ -}}
{{- if and $other (not $services) -}}
{{- fail "MetalLB's CRDs are installed, and the chart cannot read the cluster's Services; set agent.defaultController to true if Fairlead serves Services without a class, or else to false" -}}
{{- end -}}
{{- if include "fairlead.serviceLBRemedy" . }}{{ $other = true }}{{ end -}}
{{- $served := false -}}
{{- range $services -}}
{{- if and (not .spec.loadBalancerClass) (dig "status" "loadBalancer" "ingress" list .) -}}
{{- $claimed := dig "annotations" "fairlead.dev/loadbalancer" "" .metadata -}}
{{- if and $claimed (not (has "fairlead.dev/loadbalancer" .metadata.finalizers)) }}{{ $served = true }}{{ else }}{{ $other = true }}{{ end -}}
{{- end -}}
{{- end -}}
{{ or $served (not $other) }}
{{- end -}}
{{- end -}}

{{/* fairlead.serviceLBRemedy prints how to disable the ServiceLB of k3s or RKE2, if a Node runs it. */}}
{{- define "fairlead.serviceLBRemedy" -}}
{{- $remedy := "" -}}
{{- range (lookup "v1" "Node" "" "").items -}}
{{- $k3s := dig "annotations" "k3s.io/node-args" "" .metadata -}}
{{- $rke2 := print (dig "annotations" "rke2.io/node-args" "" .metadata) (dig "annotations" "rke2.io/node-env" "" .metadata) -}}
{{- if and (contains `"server"` $k3s) (not (regexMatch `"--disable","[^"]*servicelb` $k3s)) -}}
{{- $remedy = "Restart all k3s servers with --disable=servicelb." -}}
{{- else if and (contains `"server"` $rke2) (regexMatch `"--enable-servicelb"(\]|,"[-tT1])|"RKE2_ENABLE_SERVICELB":"[tT1]` $rke2) -}}
{{- $remedy = "Restart all RKE2 servers without enable-servicelb." -}}
{{- end -}}
{{- end -}}
{{ $remedy }}
{{- end -}}

{{- define "fairlead.serviceLBNote" -}}
{{- with include "fairlead.serviceLBRemedy" . }}
Warning: ServiceLB is enabled, and can remove Fairlead's addresses even from Services with a class.
{{ . }} Then set agent.defaultController=true.
{{- end -}}
{{- end -}}

{{- define "fairlead.otherLoadBalancerNote" -}}
Fairlead leaves Services without a class to the other load balancer. To use Fairlead for a Service, see docs/guides/trial.md.
{{- end -}}

{{/*
fairlead.serviceMonitor lets the Prometheus Operator scrape agents and connectors. Prometheus cannot verify their self-signed
certificates, so it sends a token that can only read metrics, instead of its own.
*/}}
{{- define "fairlead.serviceMonitor" -}}
apiVersion: v1
kind: ServiceAccount
metadata: {name: fairlead-agent-metrics, namespace: fairlead-system}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata:
  name: fairlead-agent-metrics
  namespace: fairlead-system
  annotations: {kubernetes.io/service-account.name: fairlead-agent-metrics}
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: fairlead-agent-metrics}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-metrics-reader}
subjects: [{kind: ServiceAccount, name: fairlead-agent-metrics, namespace: fairlead-system}]
{{- range $component := (.Values.tunnel).enabled | default false | ternary (list "agent" "connector") (list "agent") }}
---
apiVersion: v1
kind: Service
metadata:
  name: fairlead-{{ $component }}-metrics
  namespace: fairlead-system
  labels: {app.kubernetes.io/name: fairlead, app.kubernetes.io/component: "{{ $component }}-metrics"}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: fairlead, app.kubernetes.io/component: {{ quote $component }}}
  ports: [{name: metrics, port: 8443, targetPort: metrics}]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: fairlead-{{ $component }}
  namespace: fairlead-system
  {{- with $.Values.serviceMonitor.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: fairlead, app.kubernetes.io/component: "{{ $component }}-metrics"}
  endpoints:
  - port: metrics
    scheme: https
    {{- with $.Values.serviceMonitor.interval }}
    interval: {{ quote . }}
    {{- end }}
    # Traffic metrics have the namespace of their Service, Ingress or route.
    honorLabels: true
    tlsConfig: {insecureSkipVerify: true}
    authorization:
      credentials: {name: fairlead-agent-metrics, key: token}
    # The alerts and dashboards use these labels.
    relabelings:
    - {action: replace, targetLabel: job, replacement: "fairlead-{{ $component }}"}
    - {action: replace, targetLabel: node, sourceLabels: [__meta_kubernetes_pod_node_name]}
{{- end }}
{{- end -}}
