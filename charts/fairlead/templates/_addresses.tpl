{{/*
fairlead.addressesPerTenant prints four fifths of the number of IPv4 addresses in a list of ranges, rounded up.
Without IPv4 addresses, it counts the IPv6 addresses if all their ranges are small.
It prints 0, for no limit, if that leaves no address for other tenants.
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
{{- $size = $size | default (include "fairlead.smallIPv6Size" . | int) -}}
{{- $forOthers := div $size 5 -}}
{{- if $forOthers }}{{ min (sub $size $forOthers) 2147483647 }}{{ else }}0{{ end -}}
{{- end -}}

{{/*
fairlead.smallIPv6Size prints the number of addresses in a list of IPv6 ranges. It prints 0 unless the addresses of
each range differ only in their last group.
*/}}
{{- define "fairlead.smallIPv6Size" -}}
{{- $size := 0 -}}
{{- $isLarge := false -}}
{{- range . -}}
{{- if contains "/" . -}}
{{- $bits := splitList "/" . | last | atoi | sub 128 -}}
{{- $isLarge = or $isLarge (gt $bits 16) -}}
{{- $block := 1 -}}
{{- range $bits | min 16 | max 0 | int | until }}{{ $block = mul $block 2 }}{{ end -}}
{{- $size = add $size $block -}}
{{- else -}}
{{- $first := splitList "-" . | first | splitList ":" -}}
{{- $last := splitList "-" . | last | splitList ":" -}}
{{- $isLarge = or $isLarge (not (deepEqual (initial $first) (initial $last))) -}}
{{- $size = add1 (add $size (sub (print "0x0" (last $last) | int) (print "0x0" (last $first) | int))) -}}
{{- end -}}
{{- end -}}
{{- if $isLarge }}0{{ else }}{{ $size }}{{ end -}}
{{- end -}}

{{/*
fairlead.ipv4Number prints an IPv4 address as a number.
*/}}
{{- define "fairlead.ipv4Number" -}}
{{- $number := 0 -}}
{{- range splitList "." . }}{{ $number = add (mul $number 256) (atoi .) }}{{ end -}}
{{- $number -}}
{{- end -}}
