{{/* Not empty if other regions reach the nodes through tunnels, and not at addresses of their own. */}}
{{- define "meridian.usesTunnels" -}}
{{- if or .Values.peers.tunnel .Values.peers.dialOut }}true{{ end -}}
{{- end -}}

{{/* Not empty if other regions connect to this one's HTTPS address. dialOut wins, so that all can share one file. */}}
{{- define "meridian.acceptsTunnels" -}}
{{- if and .Values.peers.tunnel (not .Values.peers.dialOut) }}true{{ end -}}
{{- end -}}

{{/*
The host in `advertise.peer` of a node that uses tunnels. Takes `root` and `node`.

It identifies the node, so it must be unique, but releases in two Kubernetes clusters can have the same DNS names. This
name is never resolved, because siblings have `routes`. It includes the region's host, so that a second release with the
same `region` is recognised as a duplicate.
*/}}
{{- define "meridian.tunnelHost" -}}
{{- $host := (include "meridian.externalUrl" .root | urlParse).host | default .root.Release.Namespace | lower }}
{{- printf "%s.%s.invalid" .node (regexReplaceAll "[^a-z0-9.]+" $host "-" | trimAll "-.") }}
{{- end -}}

{{- define "meridian.checkTunnels" -}}
{{- $peers := .Values.peers }}
{{- $key := $peers.dialOut | default false | ternary "peers.dialOut" "peers.tunnel" }}
{{- $hasPeerTls := include "meridian.hasPeerTls" . }}
{{- $url := include "meridian.externalUrl" . | trimSuffix "/" }}
{{- if not (include "meridian.usesTunnels" .) }}
  {{- if and (contains "https://" (join " " $peers.join)) (not $hasPeerTls) }}
    {{- fail "a URL in peers.join needs peer certificates: set clusterSecret" }}
  {{- end }}
{{- else if include "meridian.isEdge" . }}
  {{- fail (printf "an edge has no peers: remove %s" $key) }}
{{- else if $peers.hosts }}
  {{- fail (printf "%s replaces peers.hosts: set only one of them" $key) }}
{{- else if not $hasPeerTls }}
  {{- fail (printf "%s needs peer certificates: set clusterSecret" $key) }}
{{- else if and $peers.dialOut (not $peers.join) }}
  {{- fail "peers.dialOut needs the other regions in peers.join, because none of them can connect to this one" }}
{{- else if and (not $peers.dialOut) (not (hasPrefix "https://" $url)) }}
  {{- fail "peers.tunnel needs the region's HTTPS address: set ingress.host, httpRoute.host or externalUrl" }}
{{- else if and (not $peers.dialOut) (eq $url (.Values.sharedUrl | default "" | trimSuffix "/")) }}
  {{- fail "peers.tunnel needs an address that leads to this region alone, but the region's URL is sharedUrl" }}
{{- end }}
{{- end -}}
