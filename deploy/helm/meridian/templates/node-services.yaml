{{- if .Values.peers.hosts }}
{{- $service := .Values.peers.service }}
{{- range include "meridian.nodes" . | fromYamlArray }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .pod }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
  annotations: {{ toJson $service.annotations | replace "{node}" .name | replace "{host}" .host }}
spec:
  type: {{ $service.type }}
  {{- include "meridian.trafficPolicy" $service | indent 2 }}
  {{- include "meridian.ipFamilies" $ | indent 2 }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ .pod }}
  ports:
    {{- /* A ClusterIP Service is the backend of a route that the operator has made. */}}
    - { name: peer, port: {{ eq $service.type "LoadBalancer" | ternary .port "7000" }}, targetPort: peer }
    {{- /* If a proxy terminates TLS, this port would take passwords in the clear. */}}
    {{- if and (eq .registryHost .host) (or $.Values.tls.secret $.Values.insecure) }}
    - { name: registry, port: 5000, targetPort: registry }
    {{- end }}
{{- end }}
{{- end }}
