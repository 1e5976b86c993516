{{/*
Pods restart when their template changes, so it must follow the configuration but not the number of replicas.

Defaults are repeated here because `helm upgrade --reuse-values` takes them from the chart that was installed.
*/}}

{{/* How many nodes a running pod has routes and Secrets for. */}}
{{- define "meridian.reservedNodes" -}}
{{- max .Values.replicas (.Values.reservedNodes | default 10) -}}
{{- end -}}

{{- define "meridian.shutdownGraceSeconds" -}}
{{- if (.Values.config).shutdownGrace }}
  {{- fail "set shutdownGraceSeconds instead of config.shutdownGrace, so that the pod's grace period follows" }}
{{- end }}
{{- .Values.shutdownGraceSeconds | default 60 -}}
{{- end -}}

{{/* Hashes what the first node would get if it were alone. A new sibling joins the running ones, which need no seed. */}}
{{- define "meridian.configChecksum" -}}
{{- $alone := dict "Release" .Release "Values" (set (omit .Values "replicas") "replicas" 1) -}}
{{- $node := include "meridian.nodes" $alone | fromYamlArray | first -}}
{{- include "meridian.config" (dict "root" . "node" $node "siblings" list) | sha256sum -}}
{{- end -}}

{{/*
The last revision that changed the host of a running node. No hash of a list can ignore added entries and still notice
changed ones, so this compares with what is installed. `helm template` sees nothing installed.
*/}}
{{- define "meridian.hostsRevision" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "meridian.name" .) -}}
{{- $revision := dig "spec" "template" "metadata" "annotations" "meridian/hosts-revision" "1" $installed -}}
{{- $before := dig "metadata" "annotations" "meridian/hosts" "{}" $installed | fromJson -}}
{{- range $node, $host := include "meridian.hosts" . | fromJson }}
  {{- if ne $host (get $before $node | default $host) }}
    {{- $revision = $.Release.Revision }}
  {{- end }}
{{- end }}
{{- $revision -}}
{{- end -}}

{{- define "meridian.hosts" -}}
{{- $hosts := dict -}}
{{- range include "meridian.nodes" . | fromYamlArray }}
  {{- $_ := set $hosts .name .entry }}
{{- end }}
{{- toJson $hosts -}}
{{- end -}}
