{{- $operator := include "exchange.firstOperator" . }}
{{- /* Changes of these need `exchange config apply`, not a restart. */}}
{{- $settings := omit (include "exchange.configuration" (dict "root" . "operator" $operator) | fromToml) "instruments" "accounts" "fix_sessions" "drop_copy_sessions" "market_data_sessions" "ouch_users" }}
{{- range $kind := include "exchange.kinds" . | fromJson }}
{{- $key := $kind.key }}
{{- $partition := empty $kind.prefix | ternary list (list "--partition" (toString $kind.partition)) }}
{{- $isNode := eq $key "node" }}
{{- $values := $kind.values }}
{{- $kycSecret := and (eq $key "web") $.Values.kyc.webhookSecretName }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "exchange.selector" $) $kind.component | fromYaml }}
{{- $selector := toJson $labels }}
{{- /* A spare has the labels of its process too, so the same Service and policy apply to it. */}}
{{- range $isSpare := empty $kind.spares | ternary (list false) (list false true) }}
{{- $own := merge (ternary (dict "exchange/spare" "true") dict $isSpare) $labels | toJson }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" (print $kind.name (ternary "-spare" "" $isSpare))) | nindent 2 }}
    app.kubernetes.io/component: {{ $kind.component }}
  {{- if $isNode }}
  annotations:
    exchange/nodes: {{ len $kind.pods | quote }}
  {{- else if $values.maxReplicas }}
  annotations:
    exchange/max-replicas: {{ len $kind.pods | quote }}
  {{- end }}
spec:
  {{- if $values.maxReplicas }}
  {{- /* Until the autoscaler has taken the field over, leaving it out would reset it to 1.
  Without server-side apply, that holds also afterwards. */}}
  {{- $live := lookup "apps/v1" "StatefulSet" $.Release.Namespace $kind.name }}
  {{- $isOurs := false }}
  {{- $isApplied := false }}
  {{- range ($live.metadata).managedFields }}
    {{- if and (not .subresource) (hasKey (dig "fieldsV1" "f:spec" dict .) "f:replicas") }}{{ $isOurs = true }}{{ end }}
    {{- if eq .operation "Apply" }}{{ $isApplied = true }}{{ end }}
  {{- end }}
  {{- if and $live (or $isOurs (not $isApplied)) }}
  {{- /* The autoscaler may apply new bounds before Helm gets here, and another number would conflict. */}}
  replicas: {{ $.Values.maintenance | ternary (len $kind.pods) $kind.least | max $live.spec.replicas | min (len $kind.pods) }}
  {{- end }}
  {{- else }}
  replicas: {{ len $kind.pods }}
  {{- end }}
  serviceName: {{ $.Release.Name | quote }}
  ordinals: {start: 1}
  # A new exchange waits for all its nodes, so an ordered start would never end.
  podManagementPolicy: Parallel
  # An upgrade disconnects no client by itself: `exchange cluster roll` restarts the pods in order.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{ $own }}
  template:
    metadata:
      labels: {{ $own }}
      annotations:
        {{- toYaml (merge (dict "exchange/settings" (toToml $settings | sha256sum)) $values.podAnnotations) | nindent 8 }}
    spec:
      {{- include "exchange.pod" (dict "root" $ "values" $values) | nindent 6 }}
      terminationGracePeriodSeconds: 60
      {{- if $values.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- if and $.Values.spares $kind.anyServes }}
      topologySpreadConstraints:  # no machine has all of these pods
        - topologyKey: {{ $.Values.node.topologyKey }}
          labelSelector: {matchLabels: {{ $selector }}}
          maxSkew: {{ sub $kind.least 1 }}
          minDomains: 2
          nodeTaintsPolicy: Honor  # a control plane would count as an empty machine, and stop the scaling
          whenUnsatisfiable: DoNotSchedule
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if or $isNode $kind.spares }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ $.Values.node.topologyKey }}
              labelSelector: {matchLabels: {{ $selector }}}
              {{- if $kind.spares }}
              matchLabelKeys: [apps.kubernetes.io/pod-index]
              {{- end }}
          {{- end }}
          {{- if not $isNode }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ $.Values.node.topologyKey }}
                labelSelector: {matchLabels: {{ $selector }}}
          {{- end }}
      initContainers:
        # All pods of a StatefulSet mount the same Secrets. The process gets only its own keys.
        - name: keys
          {{- include "exchange.container" $ | nindent 10 }}
          command:
            - sh
            - -euc
            - |
              umask 077
              mkdir -p /run/exchange/tls /run/exchange/secrets
              cp -fL /mnt/tls/"$POD_NUMBER"/* /run/exchange/tls
              {{- if or $isNode (and $kind.listener $.Values.clientTls.enabled) }}
              cp -fL /mnt/tls/all/* /run/exchange/tls
              {{- end }}
              {{- if $values.secrets }}
              cp -fL /mnt/secrets/* /run/exchange/secrets
              {{- end }}
              {{- if $kind.keys }}
              cp -fL /mnt/keys/* /data
              {{- end }}
          env:
            - {{- include "exchange.podNumber" . | nindent 14 }}
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: private, mountPath: /run/exchange}
            - {name: tls, mountPath: /mnt/tls, readOnly: true}
            {{- if $values.secrets }}
            - {name: secrets, mountPath: /mnt/secrets, readOnly: true}
            {{- end }}
            {{- if $kind.keys }}
            - {name: keys, mountPath: /mnt/keys, readOnly: true}
            - {name: data, mountPath: /data}
            {{- end }}
      containers:
        - name: exchange
          {{- include "exchange.container" $ | nindent 10 }}
          workingDir: /etc/exchange
          env:
            - {{- include "exchange.podNumber" . | nindent 14 }}
            {{- if $isNode }}
            - {name: GLIBC_TUNABLES, value: glibc.malloc.hugetlb=1}  # shortens the forks
            {{- end }}
            {{- range $values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            {{- range $kind.ports }}
            {{- if eq .name "lines" }}
            - {name: line-a, containerPort: {{ .port }}, protocol: UDP}
            - {name: line-b, containerPort: {{ add1 .port }}, protocol: UDP}
            {{- else }}
            - {name: {{ .name }}, containerPort: {{ .port }}, protocol: {{ if .udp }}UDP{{ else }}TCP{{ end }}}
            {{- end }}
            {{- end }}
          {{- if $.Values.maintenance }}
          command: {{ include "exchange.idle" . }}
          {{- else }}
          command: [exchange]
          args: {{ concat (eq $key "relay" | ternary (list "run") list) $kind.verb (eq $kind.single true | ternary list (list "--id" "$(POD_NUMBER)")) (ternary (list "--spare") list $isSpare) $partition | toJson }}
          {{- $scheme := and (eq $key "operations") $.Values.clientTls.enabled | ternary "HTTPS" "HTTP" }}
          startupProbe:  # 15 minutes to read a snapshot and the journal
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 450
          livenessProbe:  # a long log entry may keep a node busy for 30 s
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:  # a failover is shorter than two periods
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            {{- if $kind.spares }}
            periodSeconds: 1  # after a takeover, the Service waits for this probe
            timeoutSeconds: 2
            failureThreshold: 4
            {{- else }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
            {{- end }}
          {{- if $isNode }}
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, 'exec exchange transfer --from "$POD_NUMBER"{{ range $partition }} {{ . }}{{ end }}']
          {{- else if eq $key "web" }}
          lifecycle:
            preStop:  # the Service takes a moment to stop sending new connections
              exec:
                command: [sleep, "5"]
          {{- end }}
          {{- end }}
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: configuration, mountPath: /etc/exchange, readOnly: true}
            - {name: private, mountPath: /run/exchange, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $kycSecret }}
            - {name: kyc, mountPath: /run/kyc, readOnly: true}  # no copy: a change needs no restart
            {{- end }}
      volumes:
        {{- with $kycSecret }}
        - name: kyc
          secret: {secretName: {{ quote . }}, defaultMode: 288, items: [{key: kyc.secret, path: kyc.secret}]}
        {{- end }}
        - name: configuration
          secret: {secretName: {{ $.Release.Name }}-configuration, defaultMode: 288}  # 0440
        - {name: private, emptyDir: {medium: Memory, sizeLimit: 8Mi}}
        - {name: tmp, emptyDir: {}}
        - name: tls
          projected:
            defaultMode: 288
            sources:
              {{- range $kind.pods }}
              - {{- include "exchange.pair" (dict "secret" (print .name "-tls") "path" (printf "%d/%s" (int .number) .certificate) "withAuthority" true) | nindent 16 }}
              {{- end }}
              {{- if $isNode }}
              - {{- include "exchange.pair" (dict "secret" (include "exchange.operatorSecret" (dict "root" $ "operator" $operator)) "path" (print "all/client-" $operator)) | nindent 16 }}
              {{- else if and $kind.listener $.Values.clientTls.enabled }}
              - {{- include "exchange.pair" (dict "secret" (include "exchange.clientTlsSecret" $) "path" "all/members") | nindent 16 }}
              {{- end }}
        {{- with $values.secrets }}
        - name: secrets
          projected:
            defaultMode: 288
            sources:
              {{- range . }}
              - secret: {name: {{ quote . }}}
              {{- end }}
        {{- end }}
        {{- with $kind.keys }}
        - name: keys
          secret:
            secretName: {{ $.Values.keysSecretName | default (print $.Release.Name "-keys") | quote }}
            defaultMode: 288
            items:
              {{- range . }}
              - {key: {{ . }}, path: {{ . }}}
              {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - {{- include "exchange.claim" (dict "name" "data" "storage" $values.storage) | nindent 6 }}
{{- end }}
{{- if $values.maxReplicas }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" $kind.name) | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ $kind.name }}}
  # A restore must reach the volumes of the absent pods too.
  minReplicas: {{ $.Values.maintenance | ternary (len $kind.pods) $kind.least }}
  maxReplicas: {{ len $kind.pods }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ $values.targetCPUUtilizationPercentage | default 70 }}}
{{- end }}
{{- /* One pod of each pair is never ready, so a budget would refuse every eviction of the other. */}}
{{- if and (gt (len $kind.pods) 1) (not $kind.spares) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" $kind.name) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $selector }}
{{- end }}
{{- end }}
