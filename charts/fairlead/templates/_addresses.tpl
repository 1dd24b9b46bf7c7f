{{/*
fairlead.addressesPerTenant prints four fifths of the number of IPv4 addresses in a list of ranges, rounded up.
It prints 0, for no limit, if that leaves no address for other tenants. IPv6 ranges are rarely scarce.
*/}}
{{- define "fairlead.addressesPerTenant" -}}
{{- $size := 0 -}}
{{- range . -}}
{{- if contains ":" . -}}
{{- else if contains "/" . -}}
{{- $block := 1 -}}
{{- range splitList "/" . | last | atoi | sub 32 | max 0 | int | until }}{{ $block = mul $block 2 }}{{ end -}}
{{- $size = add $size $block -}}
{{- else -}}
{{- $ends := splitList "-" . -}}
{{- $size = add1 (add $size (sub (include "fairlead.ipv4Number" (last $ends)) (include "fairlead.ipv4Number" (first $ends)))) -}}
{{- end -}}
{{- end -}}
{{- $forOthers := div $size 5 -}}
{{- if $forOthers }}{{ min (sub $size $forOthers) 2147483647 }}{{ else }}0{{ end -}}
{{- end -}}

{{/*
fairlead.ipv4Number prints an IPv4 address as a number.
*/}}
{{- define "fairlead.ipv4Number" -}}
{{- $number := 0 -}}
{{- range splitList "." . }}{{ $number = add (mul $number 256) (atoi .) }}{{ end -}}
{{- $number -}}
{{- end -}}
