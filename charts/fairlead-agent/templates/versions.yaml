{{- include "fairlead.checkVersions" (dict "root" . "role" "tenant") -}}
{{- include "fairlead.checkNamespace" . -}}
