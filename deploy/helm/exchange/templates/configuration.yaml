{{/* Secrets, because exchange.toml has password hashes. Further operators have their own copy. */}}
{{- $copies := include "exchange.operatorPods" . | fromJson }}
{{- $_ := set $copies (print .Release.Name "-configuration") (dict "operator" (include "exchange.firstOperator" .)) }}
{{- range $name, $copy := $copies }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" $name) | nindent 2 }}
data:
  exchange.toml: {{ include "exchange.configuration" (set $copy "root" $) | b64enc }}
  {{- range $file, $text := $.Values.files }}
  {{ quote $file }}: {{ b64enc $text | quote }}
  {{- end }}
{{- end }}
