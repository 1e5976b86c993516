{{- if (.Values.httpRoute).enabled }}
{{- $route := .Values.httpRoute }}
{{- if not (and $route.host $route.parentRefs) }}
  {{- fail "httpRoute.enabled needs httpRoute.host and httpRoute.parentRefs" }}
{{- end }}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ include "meridian.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "meridian.labels" . | nindent 4 }}
  annotations: {{ $route.annotations | default dict | toJson }}
spec:
  parentRefs: {{ toJson $route.parentRefs }}
  hostnames: {{ list $route.host (include "meridian.sharedHost" .) (.Values.upstreams).mirrorHost | compact | uniq | toJson }}
  rules:
    - backendRefs:
        - { name: {{ include "meridian.name" . }}, port: {{ .Values.service.port }} }
      {{- with dig "requestTimeout" "0s" $route }}
      timeouts: { request: {{ . }} }
      {{- end }}
    {{- if include "meridian.acceptsTunnels" . }}
    - matches: [{ path: { type: PathPrefix, value: /peer/ } }]
      backendRefs:
        - { name: {{ include "meridian.name" . }}-tunnel, port: {{ .Values.service.port }} }
      {{- if dig "requestTimeout" "0s" $route }}
      timeouts: { request: 0s }
      {{- end }}
    {{- end }}
{{- end }}
