{{- include "meridian.checkTunnels" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "meridian.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "meridian.labels" . | nindent 4 }}
data:
  {{- $nodes := include "meridian.nodes" . | fromYamlArray }}
  {{- range $nodes }}
  {{- $config := include "meridian.config" (dict "root" $ "node" . "siblings" (without $nodes .)) | fromYaml }}
  {{- include "meridian.requireProtection" $config }}
  {{ .pod }}.yaml: |
    {{- toYaml $config | nindent 4 }}
  {{- end }}
