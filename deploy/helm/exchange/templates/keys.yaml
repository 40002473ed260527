{{- if not .Values.keysSecretName }}
{{- $name := print .Release.Name "-keys" }}
{{- $keys := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- range .Files.Get "processes.yaml" | fromYaml }}
  {{- range .keys }}
    {{- if not (hasKey $keys .) }}
      {{- $_ := set $keys . (randBytes 32 | sha256sum | b64enc) }}
    {{- end }}
  {{- end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "exchange.metadata" (dict "root" . "name" $name) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep  # like the volumes, whose data needs these keys
data:
  {{- toYaml $keys | nindent 2 }}
{{- end }}
