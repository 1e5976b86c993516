{{- $jobs := .Values.jobs | default dict }}
{{- if and $jobs.replacesAccess $jobs.newAccess }}
  {{- fail "set only one of jobs.replacesAccess and jobs.newAccess" }}
{{- end }}
{{- range $task := list "policy" "access" }}
{{- /* Sections without a value do not count, so that a file whose rules were all commented out erases none in force. */}}
{{- $file := dict }}
{{- range $key, $value := get $.Values $task | default dict }}
  {{- if not (kindIs "invalid" $value) }}
    {{- $_ := set $file $key $value }}
  {{- end }}
{{- end }}
{{- if and $file (not ($.Values.backup).restore) }}
{{- if and (eq $task "access") (not (include "meridian.hasAccounts" $)) }}
  {{- fail "access needs accounts: set clusterSecret" }}
{{- end }}
{{- /* The name is the same in every release, so that `access` can move to another one and still revoke what it gave. */}}
{{- if and (eq $task "access") (not (hasKey $file "name")) }}
  {{- $_ := set $file "name" "helm-chart" }}
{{- end }}
{{- /* The ConfigMap's name has no hash, so that an earlier Job that still retries cannot bring back an earlier file. */}}
{{- $configMap := printf "%s-%s" (include "meridian.name" $) $task }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $configMap }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
data:
  {{ $task }}.yaml: {{ toYaml $file | printf "%s\n" | toJson }}
{{- $args := list $task "apply" (printf "/etc/meridian/apply/%s.yaml" $task) "--yes" }}
{{- if and (eq $task "access") $jobs.pruneAccess }}
  {{- $args = append $args "--prune" }}
{{- end }}
{{- if and (eq $task "access") $jobs.replacesAccess }}
  {{- $args = append $args (print "--replaces=" $jobs.replacesAccess) }}
{{- end }}
{{- if and (eq $task "access") $jobs.newAccess }}
  {{- $args = append $args "--new" }}
{{- end }}
{{- $volume := dict "configMap" (dict "name" $configMap) }}
{{- include "meridian.applyJob" (dict "root" $ "task" $task "args" $args "volume" $volume "input" $file) }}
{{- end }}
{{- end }}
{{- if not (.Values.backup).restore }}
{{- range $name, $source := .Values.secrets }}
{{- $args := list "secret" "set" $name "--file" "/etc/meridian/apply/value" }}
{{- $volume := dict "secret" (dict "secretName" $source.name "items" (list (dict "key" $source.key "path" "value"))) }}
{{- include "meridian.applyJob" (dict "root" $ "task" "secret" "args" $args "volume" $volume) }}
{{- end }}
{{- end }}
