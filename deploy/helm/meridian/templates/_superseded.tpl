{{/*
The nodes' key auth.sso, from the value of that name. Pods need it until `access.sso` is applied, which is refused while
a pod of 0.8.0 runs. Takes the values.
*/}}
{{- define "meridian.supersededSso" -}}
{{- $sso := .auth.sso | default dict }}
{{- if and (or $sso.issuer $sso.clientId $sso.clientSecretSecret) (not (and $sso.issuer $sso.clientId)) }}
  {{- fail "auth.sso needs issuer and clientId" }}
{{- end }}
{{- if $sso.issuer }}
sso:
  {{- if $sso.clientSecretSecret }}
  clientSecretFile: /etc/meridian/sso/clientSecret
  {{- end }}
  {{- include "meridian.nonEmpty" (omit $sso "clientSecretSecret") | indent 2 }}
{{- end }}
{{- end -}}
