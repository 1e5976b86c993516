{{- if .Values.ingress.enabled }}
{{- $host := required "ingress.enabled needs ingress.host" .Values.ingress.host }}
{{- $shared := include "meridian.sharedHost" . }}
{{- $hosts := list $host $shared (.Values.upstreams).mirrorHost | compact | uniq }}
{{- $sharedSecret := .Values.ingress.sharedTlsSecret }}
{{- if and $sharedSecret (or (not $shared) (eq $shared $host)) }}
  {{- fail "ingress.sharedTlsSecret needs a sharedUrl with another host name than ingress.host" }}
{{- end }}
{{- /* The defaults of ingress-nginx do not let layers through. Its class can have any name, so these are always set. */}}
{{- /* Otherwise a layer over 1 MB gets 413, goes to the proxy's disk first, and times out if the node holds it back. */}}
{{- /* The read timeout is long because a node sends nothing while it moves an uploaded layer into its bucket. */}}
{{- $nginx := dict "proxy-body-size" "0" "proxy-request-buffering" "off" "proxy-read-timeout" "86400" "proxy-send-timeout" "900" }}
{{- if .Values.tls.secret }}
  {{- $_ := set $nginx "backend-protocol" "HTTPS" }}
{{- end }}
{{- $annotations := dict }}
{{- range $key, $value := $nginx }}
  {{- $_ := set $annotations (print "nginx.ingress.kubernetes.io/" $key) $value }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "meridian.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "meridian.labels" . | nindent 4 }}
  annotations: {{ mergeOverwrite $annotations (.Values.ingress.annotations | default dict) | toJson }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- if or .Values.ingress.tlsSecret $sharedSecret }}
  tls:
    {{- with .Values.ingress.tlsSecret }}
    - hosts: {{ empty $sharedSecret | ternary $hosts (without $hosts $shared) | toJson }}
      secretName: {{ quote . }}
    {{- end }}
    {{- with $sharedSecret }}
    - hosts: [{{ quote $shared }}]
      secretName: {{ quote . }}
    {{- end }}
  {{- end }}
  rules:
    {{- range $hosts }}
    - host: {{ quote . }}
      http:
        paths:
          {{- if and (include "meridian.acceptsTunnels" $) (eq . $host) }}
          - path: /peer/
            pathType: Prefix
            backend:
              service:
                name: {{ include "meridian.name" $ }}-tunnel
                port: { name: registry }
          {{- end }}
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "meridian.name" $ }}
                port: { name: registry }
    {{- end }}
{{- end }}
