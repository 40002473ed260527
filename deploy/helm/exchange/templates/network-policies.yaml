{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $labels := include "exchange.selector" . | fromYaml }}
{{- $hosts := list }}
{{- range $policy.hosts }}{{ $hosts = append $hosts (dict "ipBlock" (dict "cidr" .)) }}{{ end }}
{{- $exchange := append $hosts (dict "podSelector" (dict "matchLabels" $labels)) }}
{{- /* The peers of each value of `open` in processes.yaml. An empty list admits anybody. */}}
{{- $peers := dict
  "exchange" $exchange
  "monitoring" (concat $exchange $policy.monitoring)
  "operators" (concat $exchange $policy.operators)
  "clients" (empty $policy.clients | ternary list (concat $exchange $policy.clients)) }}
{{- $file := include "exchange.given" . | fromToml }}
# No connection reaches a pod unless a policy below admits it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "exchange.metadata" (dict "root" . "name" .Release.Name) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ toJson $labels }}}
  policyTypes: [Ingress, Egress]
  egress:
    - to: {{ toJson $exchange }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
{{- range $kind := include "exchange.kinds" . | fromJson }}
{{- /* Only the nodes of its own partition replicate to a pod, or send it the feed. */}}
{{- $nodes := merge (dict "app.kubernetes.io/component" (print $kind.prefix "node")) $labels }}
{{- $_ := set $peers "nodes" (append $hosts (dict "podSelector" (dict "matchLabels" $nodes))) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" $kind.name) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ merge (dict "app.kubernetes.io/component" $kind.component) $labels | toJson }}}
  policyTypes: [Ingress, Egress]
  ingress:
    {{- range $kind.ports }}
    - ports:
        - {port: {{ .port }}, protocol: {{ if .udp }}UDP{{ else }}TCP{{ end }}}
        {{- if eq .name "lines" }}
        - {port: {{ add1 .port }}, protocol: UDP}
        {{- end }}
      {{- $from := get $peers .open }}
      {{- if and $from (eq .name "http") }}{{ $from = concat $from $policy.monitoring | uniq }}{{ end }}
      {{- with $from }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
  {{- $egress := $kind.values.egress }}
  {{- if eq $kind.key "node" }}
    {{- $receivers := $kind.prefix | empty | ternary (dig "addresses" "feed_receivers" list $file) list }}
    {{- with $file.partitions }}{{ $receivers = dig "addresses" "feed_receivers" $receivers (index . (int $kind.partition)) }}{{ end }}
    {{- range $receivers }}
      {{- $port := splitList ":" . | last | atoi }}
      {{- $egress = append $egress (dict "ports" (list (dict "port" $port "protocol" "UDP") (dict "port" (add1 $port) "protocol" "UDP"))) }}
    {{- end }}
  {{- end }}
  {{- with $egress }}
  egress: {{ uniq . | toJson }}
  {{- end }}
{{- end }}
{{- end }}
