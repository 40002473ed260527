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
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
    argocd.argoproj.io/sync-options: Prune=false
# Without a cluster, as in `helm template`, each rendering has new keys. The API server refuses to
# put them in place of earlier ones: no Secret changes its type, and this one keeps its data.
# After the first installation, set keysSecretName={{ $name }}.
type: exchange/rendered-keys
immutable: true
{{- end }}
data:
  {{- toYaml $keys | nindent 2 }}
{{- end }}
