{{/*
The charts have no copies of the manifests. They read the files in config/ and change a few fields.
*/}}

{{/* fairlead.files prints the objects of the files that match .glob, except the kinds in .skip. */}}
{{- define "fairlead.files" -}}
{{- range $path, $_ := .root.Files.Glob .glob -}}
{{- if ne (base $path) "kustomization.yaml" -}}
{{- range $.root.Files.Get $path | splitList "\n---\n" -}}
{{- $object := fromYaml . -}}
{{- $isReleaseNamespace := and (eq $object.kind "Namespace") (eq $object.metadata.name $.root.Release.Namespace) -}}
{{- if not (or $isReleaseNamespace (has $object.kind $.skip) (has (printf "%s/%s" $object.kind $object.metadata.name) $.skip)) }}
---
{{ . }}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* fairlead.workload prints the workloads in .file with .values, .image and the additional .args. */}}
{{- define "fairlead.workload" -}}
{{- range .root.Files.Get .file | splitList "\n---\n" -}}
{{- $object := fromYaml . -}}
{{- if has $object.kind (list "Deployment" "DaemonSet") -}}
{{- $pod := $object.spec.template.spec -}}
{{- $container := first $pod.containers -}}
{{- $_ := set $container "image" ($.image | default (include "fairlead.image" $.root)) -}}
{{- $args := concat ($container.args | default list) ($.args | default list) ($.values.extraArgs | default list) -}}
{{- if $.without }}{{ $args = without $args $.without }}{{ end -}}
{{- if $args }}{{ $_ = set $container "args" $args }}{{ end -}}
{{- with $.values.resources }}{{ $_ = set $container "resources" . }}{{ end -}}
{{- with $.values.replicas }}{{ $_ = set $object.spec "replicas" . }}{{ end -}}
{{- with $.values.tolerations }}{{ $_ = set $pod "tolerations" (concat ($pod.tolerations | default list) .) }}{{ end -}}
{{- with $.root.Values.imagePullSecrets }}{{ $_ = set $pod "imagePullSecrets" . }}{{ end -}}
{{- with $.annotations }}{{ $_ = set $object.spec.template.metadata "annotations" . }}{{ end -}}
{{- $_ = set $pod "nodeSelector" (merge (dict "kubernetes.io/os" "linux") ($.values.nodeSelector | default dict)) -}}
{{- if $.without }}{{ $_ = unset $pod "volumes" }}{{ $_ = unset $container "volumeMounts" }}{{ end }}
---
{{ toYaml $object }}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "fairlead.image" -}}
{{ required "set the value image to your Fairlead image; see docs/getting-started.md" .Values.image }}
{{- end -}}

{{/* fairlead.hook prints a Job that runs "fairlead hook .name" as .account at the Helm event .event. */}}
{{- define "fairlead.hook" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: fairlead-{{ .name }}
  namespace: fairlead-system
  annotations:
    helm.sh/hook: {{ .event }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    spec:
      serviceAccountName: {{ .account }}
      restartPolicy: Never
      nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") .values.nodeSelector | toJson }}
      tolerations: {{ append .values.tolerations (dict "key" "node-role.kubernetes.io/control-plane" "operator" "Exists" "effect" "NoSchedule") | toJson }}
      imagePullSecrets: {{ toJson .root.Values.imagePullSecrets }}
      containers:
      - name: hook
        image: {{ include "fairlead.image" .root | quote }}
        imagePullPolicy: IfNotPresent
        args:
        - hook
        - {{ .name }}
        {{- /* Helm marks the release as uninstalling before it runs the hook. */}}
        - "--hint=To keep the release instead, run: helm rollback --namespace {{ .root.Release.Namespace }} {{ .root.Release.Name }} {{ .root.Release.Revision }}"
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
{{- end -}}
