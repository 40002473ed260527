# Gives each pod its host name. The nodes must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "exchange.metadata" (dict "root" . "name" .Release.Name) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "exchange.selector" . | nindent 4 }}
{{- range $kind := include "exchange.kinds" . | fromJson }}
{{- $ports := list }}
{{- range $kind.ports }}
  {{- if has .open (list "clients" "operators") }}{{ $ports = append $ports . }}{{ end }}
{{- end }}
{{- range $name, $number := include "exchange.services" $kind | fromJson }}
{{- if $ports }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" $name) | nindent 2 }}
  {{- with $kind.values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $kind.values.service.type }}
  {{- if ne $kind.values.service.type "ClusterIP" }}
  # Allowed addresses, delays after wrong passwords and the audit trail need the client's address.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "exchange.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $kind.component }}
    {{- if and $number $kind.spares }}
    apps.kubernetes.io/pod-index: {{ quote $number }}  # of the two pods, only the serving one is ready
    {{- else if $number }}
    statefulset.kubernetes.io/pod-name: {{ $name }}
    {{- end }}
  ports:
    {{- range $ports }}
    - {name: {{ .name }}, port: {{ .port }}, targetPort: {{ .name }}, protocol: {{ if .udp }}UDP{{ else }}TCP{{ end }}}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
