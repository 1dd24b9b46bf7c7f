{{- /* The CRDs are templates so that upgrades apply them. Deleting one would delete its objects. */}}
{{- range $path, $_ := .Files.Glob "config/infrastructure.*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
---
{{ merge $crd (dict "metadata" (dict "annotations" (dict "helm.sh/resource-policy" "keep"))) | toYaml }}
{{- end }}
{{ include "fairlead.files" (dict "root" . "glob" "config/rbac.yaml" "skip" (list "ServiceAccount")) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fairlead-aws
  namespace: fairlead-aws-system
  annotations: {{ toJson .Values.serviceAccount.annotations }}
{{- $image := required "set the value image to the AWS provider's image; see docs/guides/aws.md" .Values.image }}
{{- $annotations := dict "fairlead.dev/account-checksum" (toJson .Values.serviceAccount.annotations | sha256sum) }}
{{ include "fairlead.workload" (dict "root" . "file" "config/deployment.yaml" "values" .Values.provider "image" $image "annotations" $annotations) }}
