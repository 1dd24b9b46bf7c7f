{{- include "fairlead.checkVersions" (dict "root" . "role" "hub") -}}
{{- include "fairlead.checkNamespace" . -}}
