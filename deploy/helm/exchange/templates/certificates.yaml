{{/* Secret -> the DNS names and IP addresses in its certificate. */}}
{{- $wanted := dict }}
{{- range include "exchange.kinds" . | fromJson }}
  {{- range .pods }}{{ $_ := set $wanted (print .name "-tls") (list .certificate) }}{{ end }}
{{- end }}
{{- range append .Values.operators (include "exchange.firstOperator" .) }}
  {{- $_ := set $wanted (include "exchange.operatorSecret" (dict "root" $ "operator" .)) (list (print "client-" .)) }}
{{- end }}
{{- $members := include "exchange.clientTlsSecret" . }}
{{- if and .Values.clientTls.enabled (not .Values.clientTls.secretName) }}
  {{- $_ := set $wanted $members (include "exchange.clientHosts" . | fromJsonArray) }}
{{- end }}
{{- $ips := list }}
{{- range .Values.clientTls.hosts }}
  {{- if regexMatch "^[0-9.]+$|:" . }}{{ $ips = append $ips . | uniq }}{{ end }}
{{- end }}
{{- $dnsNames := dict }}
{{- range $secret, $names := $wanted }}
  {{- range $ips }}{{ $names = without $names . }}{{ end }}
  {{- $_ := set $dnsNames $secret $names }}
{{- end }}

{{- if eq .Values.certificates.source "cert-manager" }}
{{- range $secret, $names := $wanted }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" $secret) | nindent 2 }}
spec:
  secretName: {{ $secret }}
  issuerRef: {{ toJson $.Values.certificates.issuer }}
  commonName: {{ eq $secret $members | ternary "members" (first $names) | quote }}
  dnsNames: {{ get $dnsNames $secret | toJson }}
  {{- if and $ips (eq $secret $members) }}
  ipAddresses: {{ toJson $ips }}
  {{- end }}
  duration: {{ mul $.Values.certificates.days 24 }}h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth{{ if ne $secret $members }}, client auth{{ end }}]
{{- end }}

{{- else if eq .Values.certificates.source "generated" }}
{{- $name := print .Release.Name "-authority" }}
{{- $authority := dict }}
{{- with (lookup "v1" "Secret" .Release.Namespace $name).data }}
  {{- $authority = buildCustomCert (index . "tls.crt") (index . "tls.key") }}
{{- else }}
  {{- $authority = genCAWithKey (print "authority of " .Release.Name) 3650 (genPrivateKey "ecdsa") }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "exchange.metadata" (dict "root" . "name" $name) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep  # clients trust it
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
{{- range $secret, $names := $wanted }}
{{- $issued := print $authority.Cert $names | sha256sum }}
{{- $found := lookup "v1" "Secret" $.Release.Namespace $secret }}
{{- $data := $found.data }}
{{- if ne (dig "metadata" "annotations" "exchange/issued-for" "" $found) $issued }}
  {{- $subject := eq $secret $members | ternary "members" (first $names) }}
  {{- $new := genSignedCertWithKey $subject (eq $secret $members | ternary $ips list) (get $dnsNames $secret) (int $.Values.certificates.days) $authority (genPrivateKey "ecdsa") }}
  {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" (b64enc $authority.Cert) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "exchange.metadata" (dict "root" $ "name" $secret) | nindent 2 }}
    exchange/certificate: generated
  annotations:
    exchange/issued-for: {{ quote $issued }}  # an upgrade keeps the certificate while this stays
type: kubernetes.io/tls
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
