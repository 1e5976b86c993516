{{- if and .Release.IsInstall (regexMatch "^[0-9]" .Release.Name) (semverCompare "<1.36.0-0" .Capabilities.KubeVersion.Version) }}
  {{- fail "the release's name must begin with a letter, as that of a Service must before Kubernetes 1.36" }}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "meridian.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "meridian.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- include "meridian.trafficPolicy" .Values.service | indent 2 }}
  {{- include "meridian.ipFamilies" $ | indent 2 }}
  selector:
    {{- include "meridian.selector" . | nindent 4 }}
  ports:
    - name: registry
      port: {{ .Values.service.port }}
      targetPort: registry
      appProtocol: {{ include "meridian.scheme" . }}
    {{- with (.Values.upstreams).mirrorPort }}
    - { name: mirror, port: {{ . }}, targetPort: mirror, appProtocol: {{ include "meridian.scheme" $ }} }
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "meridian.name" . }}-headless
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "meridian.labels" . | nindent 4 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  {{- include "meridian.ipFamilies" $ | indent 2 }}
  # A new node is not ready until it has reached its peers, and a drained one still replicates.
  publishNotReadyAddresses: true
  selector:
    {{- include "meridian.selector" . | nindent 4 }}
  ports:
    - { name: registry, port: 5000, targetPort: registry }
    - { name: peer, port: 7000, targetPort: peer }
    - { name: ops, port: 9000, targetPort: ops }
{{- if include "meridian.acceptsTunnels" . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "meridian.name" . }}-tunnel
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "meridian.labels" . | nindent 4 }}
  {{- /* Traefik skips pods that are not ready despite publishNotReadyAddresses, unless it connects to the Service's address. */}}
  {{- $annotations := dict "traefik.ingress.kubernetes.io/service.nativelb" "true" "traefik.io/service.nativelb" "true" }}
  {{- /* Those of a ClusterIP Service tell a proxy how to connect. Others would ask for a second load balancer or DNS record. */}}
  {{- if eq .Values.service.type "ClusterIP" }}
    {{- $annotations = merge $annotations (.Values.service.annotations | default dict) }}
  {{- end }}
  annotations: {{ toJson $annotations }}
spec:
  {{- include "meridian.ipFamilies" $ | indent 2 }}
  # The regions of a new cluster are not ready until they have reached each other.
  publishNotReadyAddresses: true
  selector:
    {{- include "meridian.selector" . | nindent 4 }}
  ports:
    - { name: registry, port: {{ .Values.service.port }}, targetPort: registry, appProtocol: {{ include "meridian.scheme" . }} }
{{- end }}
