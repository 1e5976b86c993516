{{/* The configuration of one node. Takes `root`, `node`, and its `siblings` in the release. */}}
{{- define "meridian.config" -}}
{{- mergeOverwrite (include "meridian.chartConfig" . | fromYaml) (.root.Values.config | default dict | deepCopy) | toYaml -}}
{{- end -}}

{{- define "meridian.chartConfig" -}}
{{- $values := .root.Values -}}
node: {{ quote .node.name }}
region: {{ quote $values.region }}
cluster: {{ quote $values.cluster }}
data: /data
insecure: {{ $values.insecure }}
{{- /* [::] takes IPv4 too, but fails on a kernel without IPv6. */}}
{{- $any := has "IPv6" ($values.ipFamilies | default list) | ternary "[::]" "0.0.0.0" }}
{{- /* An edge has no peers. With accounts, a node whose peer port is open without TLS never becomes ready. */}}
{{- $isPeerless := and (include "meridian.isEdge" .root) (not (include "meridian.hasPeerTls" .root)) }}
listen: { registry: "{{ $any }}:5000", peer: "{{ if $isPeerless }}127.0.0.1{{ else }}{{ $any }}{{ end }}:7000", ops: "{{ $any }}:9000"{{ if ($values.upstreams).mirrorPort }}, mirror: "{{ $any }}:5001"{{ end }} }
{{- $usesTunnels := include "meridian.usesTunnels" .root }}
{{- $ownUrl := printf "%s://%s:5000" (include "meridian.scheme" .root) .node.registryHost }}
advertise:
  registry: {{ include "meridian.regionUrl" .root | default $ownUrl | quote }}
  {{- with $values.sharedUrl }}
  shared: {{ quote . }}
  {{- end }}
  {{- if not $isPeerless }}
  peer: "{{ if $usesTunnels }}{{ include "meridian.tunnelHost" (dict "root" .root "node" .node.name) }}{{ else }}{{ .node.host }}{{ end }}:{{ .node.port }}"
  {{- end }}
{{- $join := $values.peers.join }}
{{- range .siblings }}
  {{- $join = append $join (print .localHost ":7000") }}
{{- end }}
{{- /* Traffic within the region bypasses the load balancers, also to siblings that are added later. */}}
{{- $routes := list }}
{{- range $index := include "meridian.reservedNodes" .root | int | until }}
  {{- $name := printf "%s-%d" $values.region $index }}
  {{- if and (or $values.peers.hosts $usesTunnels) (ne $name $.node.name) }}
    {{- $routes = append $routes (printf "%s=%s:7000" $name (include "meridian.localHost" (dict "root" $.root "index" $index))) }}
  {{- end }}
{{- end }}
join: {{ toJson $join }}
routes: {{ toJson $routes }}
trustedProxies: {{ toJson $values.trustedProxies }}
{{- if $values.serviceMonitor.enabled }}
metrics: { showNames: true }
{{- end }}
{{- if $values.tls.secret }}
tls:
  certFile: /etc/meridian/tls/tls.crt
  keyFile: /etc/meridian/tls/tls.key
{{- end }}
{{- if or $values.peers.maxConnections $usesTunnels $values.clusterSecret $values.peers.tlsSecret $values.peers.tlsSecrets }}
peers:
  {{- include "meridian.nonEmpty" (pick $values.peers "maxConnections" "tunnel" "dialOut") | indent 2 }}
{{- end }}
{{- if and $values.peers.tlsSecret $values.peers.tlsSecrets }}
  {{- fail "set only one of peers.tlsSecret and peers.tlsSecrets" }}
{{- else if $values.clusterSecret }}
  {{- if or $values.peers.tlsSecret $values.peers.tlsSecrets }}
    {{- fail "clusterSecret replaces peers.tlsSecret and peers.tlsSecrets: set only one of them" }}
  {{- else if include "meridian.isEdge" .root }}
    {{- fail "an edge is no member, and must not have the cluster's CA: remove clusterSecret, and set auth.adminPasswordSecret" }}
  {{- end }}
  {{- /* Not on the volume: a new pod makes a new key, and a restore needs an empty data directory. */}}
  tls:
    caFile: /etc/meridian/cluster/ca.crt
    caKeyFile: /etc/meridian/cluster/ca.key
    certFile: /tmp/peer/tls.crt
    keyFile: /tmp/peer/tls.key
    selfIssue: true
{{- else if $values.peers.tlsSecrets }}
  tls:
    caFile: /etc/meridian/peers/{{ .node.name }}/ca.crt
    certFile: /etc/meridian/peers/{{ .node.name }}/tls.crt
    keyFile: /etc/meridian/peers/{{ .node.name }}/tls.key
{{- else if $values.peers.tlsSecret }}
  tls:
    caFile: /etc/meridian/peers/ca.crt
    certFile: /etc/meridian/peers/{{ .node.name }}.crt
    keyFile: /etc/meridian/peers/{{ .node.name }}.key
{{- end }}
{{- $sso := include "meridian.supersededSso" $values }}
{{- if or $values.clusterSecret $values.auth.adminPasswordSecret $values.auth.htpasswdSecret $sso }}
auth:
  {{- if $values.auth.adminPasswordSecret }}
  adminPasswordFile: /etc/meridian/admin/password
  {{- else if $values.clusterSecret }}
  adminPasswordFile: /etc/meridian/cluster/password
  {{- end }}
  {{- if $values.auth.htpasswdSecret }}
  htpasswdFile: /etc/meridian/htpasswd/htpasswd
  {{- end }}
  {{- $sso | indent 2 }}
{{- end }}
{{- if ($values.upstreams).authSecret }}
upstreamAuthFile: /etc/meridian/upstreams/.dockerconfigjson
{{- end }}
{{- if or ($values.follow).url ($values.follow).match }}
follow:
  {{- include "meridian.nonEmpty" $values.follow | indent 2 }}
{{- end }}
{{- with ($values.upstreams).mirrorHost }}
  {{- if has . (list $values.ingress.host ($values.httpRoute).host (include "meridian.sharedHost" $.root)) }}
    {{- fail "upstreams.mirrorHost must differ from the registry's own host" }}
  {{- end }}
mirrorHosts: [{{ quote . }}]
{{- end }}
{{- if $values.s3.bucket }}
storage:
  driver: s3
  s3:
    {{- include "meridian.nonEmpty" (omit $values.s3 "credentialsSecret") | indent 4 }}
{{- end }}
{{- $azure := $values.azure | default dict }}
{{- if or $azure.account $azure.container $azure.accountKeySecret }}
  {{- if not (and $azure.account $azure.container) }}
    {{- fail "azure needs account and container" }}
  {{- else if $values.s3.bucket }}
    {{- fail "set only one of s3.bucket and azure.container" }}
  {{- end }}
storage:
  driver: azure
  azure:
    {{- include "meridian.nonEmpty" (omit $azure "accountKeySecret") | indent 4 }}
    {{- if $azure.accountKeySecret }}
    accountKeyFile: /etc/meridian/azure/accountKey
    {{- end }}
{{- end }}
{{- if $values.scanner.enabled }}
scanner:
  trivy:
    command: /opt/trivy/trivy
    {{- include "meridian.nonEmpty" (pick $values.scanner "dbRepository" "server") | indent 4 }}
{{- end }}
{{- end -}}

{{- define "meridian.nonEmpty" -}}
{{- range $key, $value := . }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* A node would refuse such a configuration too, but only in a crash loop. */}}
{{- define "meridian.requireProtection" -}}
{{- if and .follow (not (.follow).url) }}
  {{- fail "follow needs a url" }}
{{- else if and .follow .join }}
  {{- fail "an edge is one node without peers: with follow, leave replicas at 1 and peers.join empty" }}
{{- else if and .follow (not (or .insecure .auth)) }}
  {{- fail "an edge has accounts of its own: set auth.adminPasswordSecret and tls.secret, or insecure=true to let everybody pull what it follows" }}
{{- else if and .auth (not (or (.peers).tls .follow)) }}
  {{- fail "accounts need peers.tlsSecrets, peers.tlsSecret or clusterSecret, because any peer can read and change them" }}
{{- else if not (or .insecure .auth) }}
  {{- fail "there is no default password: set auth.adminPasswordSecret, peers.tlsSecrets and tls.secret, or clusterSecret and tls.secret, or insecure=true for a registry that is open to all (see docs/kubernetes.md)" }}
{{- else if not (or .insecure .tls .trustedProxies) }}
  {{- fail "passwords need TLS: set tls.secret, or trustedProxies if an Ingress terminates it" }}
{{- end }}
{{- end -}}
