{{/* The right to `kubectl exec` in such a pod is the right to act as that operator. */}}
{{- range $name, $pod := include "exchange.operatorPods" . | fromJson }}
{{- $operator := $pod.operator }}
{{- $own := $pod.hasPersonalData | default false | ternary "exchange/files: personal-data" (printf "exchange/operator: %q" $operator) }}
{{- $selector := printf "%s\napp.kubernetes.io/component: operator\n%s" (include "exchange.selector" $) $own | fromYaml | toJson }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" $name) | nindent 2 }}
    app.kubernetes.io/component: operator
spec:
  serviceName: {{ $.Release.Name | quote }}
  ordinals: {start: 1}
  selector:
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels: {{ $selector }}
    spec:
      {{- include "exchange.pod" (dict "root" $ "values" $.Values.defaults) | nindent 6 }}
      containers:
        - name: exchange
          {{- include "exchange.container" $ | nindent 10 }}
          workingDir: /etc/exchange
          command: {{ include "exchange.idle" . }}
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 1Gi}}
          volumeMounts:
            - {name: configuration, mountPath: /etc/exchange, readOnly: true}
            - {name: tls, mountPath: /run/exchange/tls, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $pod.hasPersonalData }}
            - {name: data, mountPath: /data}
            - {name: mirror, mountPath: /mirror}
            {{- end }}
      volumes:
        - name: configuration
          secret: {secretName: {{ $name }}, defaultMode: 288}  # 0440
        - name: tls
          secret:
            secretName: {{ include "exchange.operatorSecret" (dict "root" $ "operator" $operator) }}
            defaultMode: 288
            items:
              - {key: tls.crt, path: client-{{ $operator }}.pem}
              - {key: tls.key, path: client-{{ $operator }}.key}
              - {key: ca.crt, path: ca.pem}
        - {name: tmp, emptyDir: {}}
  {{- if $pod.hasPersonalData }}
  volumeClaimTemplates:
    - {{- include "exchange.claim" (dict "name" "data" "storage" $.Values.kyc.personalData.storage) | nindent 6 }}
    - {{- include "exchange.claim" (dict "name" "mirror" "storage" $.Values.kyc.personalData.mirror) | nindent 6 }}
  {{- end }}
{{- end }}
