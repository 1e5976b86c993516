{{/* Where clients reach the region; empty if the values do not say. */}}
{{- define "meridian.externalUrl" -}}
{{- with .Values }}
  {{- $url := "" }}
  {{- if .externalUrl }}
    {{- $url = .externalUrl }}
  {{- else if .ingress.enabled }}
    {{- /* A controller may have a certificate of its own. */}}
    {{- $url = print (or .ingress.tlsSecret (not .insecure) | empty | ternary "http://" "https://") .ingress.host }}
  {{- else if (.httpRoute).enabled }}
    {{- $url = print "https://" .httpRoute.host }}
  {{- end }}
  {{- if not (contains "*" $url) }}{{ $url }}{{ end }}
{{- end }}
{{- end -}}

{{/* Not empty if the release is an edge. */}}
{{- define "meridian.isEdge" -}}
{{- if or (.Values.follow).url (.Values.config).follow }}true{{ end -}}
{{- end -}}

{{/* Not empty if the nodes have peer certificates. */}}
{{- define "meridian.hasPeerTls" -}}
{{- if or .Values.clusterSecret .Values.peers.tlsSecret .Values.peers.tlsSecrets ((.Values.config).peers).tls }}true{{ end -}}
{{- end -}}

{{/* The URL that all nodes of the region advertise; empty if each advertises its own. */}}
{{- define "meridian.regionUrl" -}}
{{- if or (include "meridian.hasPeerTls" .) (include "meridian.isEdge" .) }}
  {{- include "meridian.externalUrl" . }}
{{- else if .Values.externalUrl }}
  {{- fail "externalUrl needs peers.tlsSecrets or clusterSecret: without them, nodes forward uploads to the URL that each advertises" }}
{{- end }}
{{- end -}}

{{/* The host of sharedUrl. Empty for an IP address, by which an Ingress or HTTPRoute cannot route. */}}
{{- define "meridian.sharedHost" -}}
{{- $host := regexReplaceAll "^https?://|(:[0-9]+)?/?$" (.Values.sharedUrl | default "") "" | lower }}
{{- if not (regexMatch "^([0-9.]+$|\\[)" $host) }}{{ $host }}{{ end }}
{{- end -}}

{{/* Lines for the spec of a Service. */}}
{{- define "meridian.ipFamilies" -}}
{{- with .Values.ipFamilies }}
ipFamilies: {{ toJson . }}
ipFamilyPolicy: {{ eq (len .) 1 | ternary "SingleStack" "RequireDualStack" }}
{{- end }}
{{- end -}}

{{/* A line for the spec of a Service. Takes its values. */}}
{{- define "meridian.trafficPolicy" -}}
{{- if .externalTrafficPolicy }}
{{- if eq .type "ClusterIP" }}
  {{- fail "externalTrafficPolicy does not apply to a Service of type ClusterIP" }}
{{- end }}
externalTrafficPolicy: {{ .externalTrafficPolicy }}
{{- end }}
{{- end -}}
