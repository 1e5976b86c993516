{{/* Jobs run the command line of the nodes' image. Defaults are repeated here for `helm upgrade --reuse-values`. */}}

{{/* Leaves room for a suffix. The alert on backups finds the CronJob by the word "meridian". */}}
{{- define "meridian.jobPrefix" -}}
{{- $name := include "meridian.name" . }}
{{- if gt (len $name) 45 }}
  {{- $name = printf "%s-%s-meridian" (trunc 27 $name) (sha256sum $name | trunc 8) }}
{{- end }}
{{- $name }}
{{- end -}}

{{/*
A Job that runs once for each `spec` and `input`. Also takes `root` and `task`.

A Job cannot be changed, and only Helm itself runs hooks, so each version has a name of its own.
*/}}
{{- define "meridian.job" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "meridian.jobPrefix" .root }}-{{ .task }}-{{ list .spec .input | toJson | sha256sum | trunc 8 }}
  namespace: {{ quote .root.Release.Namespace }}
  labels:
    {{- include "meridian.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .task }}
spec:
  {{- toYaml .spec | nindent 2 }}
{{- end }}

{{/* A Job that logs in and runs `args`, with `volume` at /etc/meridian/apply. Also takes `root`, `task` and `input`. */}}
{{- define "meridian.applyJob" }}
{{- $pod := dict "root" .root "task" .task "args" .args "isClient" true "restartPolicy" "OnFailure" }}
{{- $_ := set $pod "volumes" (list (set .volume "name" "file")) }}
{{- $_ := set $pod "mounts" (list (dict "name" "file" "mountPath" "/etc/meridian/apply" "readOnly" true)) }}
{{- /* About a day, with five minutes between tries: the region may be waiting for others to be installed. */}}
{{- $spec := dict "backoffLimit" 300 "template" (include "meridian.jobPod" $pod | fromYaml) }}
{{- include "meridian.job" (dict "root" .root "task" .task "spec" $spec "input" .input) }}
{{- end }}

{{/*
The template of a Job's pod. Takes `root`, `task`, `args`, and optionally `command`, `restartPolicy`, `volumes` and
`mounts`. With `isClient` it logs in to the region, and with `isNode` it has the nodes' access to their bucket.
*/}}
{{- define "meridian.jobPod" -}}
{{- $values := .root.Values }}
{{- $jobs := $values.jobs | default dict }}
{{- $access := dict }}
{{- if .isClient }}
  {{- $access = include "meridian.jobLogin" .root | fromYaml }}
{{- else if .isNode }}
  {{- $access = dict "env" $values.extraEnv "volumes" $values.extraVolumes "mounts" $values.extraVolumeMounts }}
{{- end }}
metadata:
  labels:
    {{- /* With the nodes' labels, the pod would be an endpoint of their Services, and count for their disruption budget. */}}
    app.kubernetes.io/name: meridian-job
    app.kubernetes.io/instance: {{ quote .root.Release.Name }}
    app.kubernetes.io/component: {{ .task }}
    {{- range $key, $value := omit ($values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/component" }}
    {{ quote $key }}: {{ quote $value }}
    {{- end }}
  annotations: {{ $jobs.podAnnotations | default dict | toJson }}
spec:
  restartPolicy: {{ .restartPolicy | default "Never" }}
  {{- if .isNode }}
  serviceAccountName: {{ include "meridian.name" .root }}
  {{- end }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{ toJson $values.podSecurityContext }}
  imagePullSecrets:
    {{- range $values.image.pullSecrets }}
    - name: {{ quote . }}
    {{- else }} []
    {{- end }}
  {{- include "meridian.nonEmpty" (pick $values "priorityClassName" "nodeSelector" "tolerations") | indent 2 }}
  {{- with ($values.affinity).nodeAffinity }}
  affinity: { nodeAffinity: {{ toJson . }} }
  {{- end }}
  containers:
    - name: {{ .task }}
      image: {{ include "meridian.image" .root }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      {{- with .command }}
      command: {{ toJson . }}
      {{- end }}
      args: {{ toJson .args }}
      env:
        {{- if $values.extraCaSecret }}
        - { name: NODE_EXTRA_CA_CERTS, value: /etc/meridian/extra-ca/ca.crt }
        {{- end }}
        {{- range $access.env }}
        - {{ toJson . }}
        {{- end }}
      {{- if and .isNode $values.s3.credentialsSecret }}
      envFrom:
        - secretRef: { name: {{ quote $values.s3.credentialsSecret }} }
      {{- end }}
      securityContext: {{ toJson $values.securityContext }}
      resources: {{ $jobs.resources | default $values.resources | toJson }}
      volumeMounts:
        - { name: tmp, mountPath: /tmp }
        {{- if $values.extraCaSecret }}
        - { name: extra-ca, mountPath: /etc/meridian/extra-ca, readOnly: true }
        {{- end }}
        {{- range concat (.mounts | default list) ($access.mounts | default list) }}
        - {{ toJson . }}
        {{- end }}
  volumes:
    - { name: tmp, emptyDir: {} }
    {{- with $values.extraCaSecret }}
    - { name: extra-ca, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
    {{- end }}
    {{- range concat (.volumes | default list) ($access.volumes | default list) }}
    - {{ toJson . }}
    {{- end }}
{{- end -}}

{{/*
Runs a restore. Exit code 6 means that the data is in place and the log names what it lacks, so a retry would only fail on
the filled volume. Kubernetes counts no code but 0 as a success, and the image may have no shell.
*/}}
{{- define "meridian.restoreScript" -}}
const words = ["--disable-warning=ExperimentalWarning", ...process.argv.slice(1)];
const restore = require("node:child_process").spawn(process.execPath, words, { stdio: "inherit" });
process.on("SIGTERM", () => restore.kill());
restore.on("exit", (code) => { process.exitCode = code === 6 ? 0 : (code ?? 1); });
{{- end -}}

{{/* The `env`, `volumes` and `mounts` with which a Job finds the region and logs in. */}}
{{- define "meridian.jobLogin" -}}
{{- $jobs := .Values.jobs | default dict }}
{{- $server := $jobs.server }}
{{- if and (not $server) .Values.tls.secret }}
  {{- /* The certificate does not name the Service. */}}
  {{- $server = include "meridian.externalUrl" . | required "with tls.secret, Jobs need a URL that the certificate names: set externalUrl or jobs.server" }}
{{- else if not $server }}
  {{- $server = printf "http://%s.%s.svc:%d" (include "meridian.name" .) .Release.Namespace (int .Values.service.port) }}
{{- end }}
{{- $secret := coalesce $jobs.credentialsSecret .Values.auth.adminPasswordSecret .Values.clusterSecret }}
{{- if and (not $secret) (include "meridian.hasAccounts" .) }}
  {{- fail "Jobs need an administrator's login: set jobs.credentialsSecret" }}
{{- end }}
{{- $tokenSecret := coalesce .Values.clusterSecret .Values.auth.adminPasswordSecret }}
env:
  - { name: MERIDIAN_SERVER, value: {{ quote $server }} }
{{- if $secret }}
  {{- if $jobs.credentialsSecret }}
  {{- /* A second variable, because a merging update of the CronJob can fail to turn a `value` into a `valueFrom`. */}}
  - { name: LOGIN_NAME, valueFrom: { secretKeyRef: { name: {{ quote $secret }}, key: username } } }
  - { name: MERIDIAN_USERNAME, value: $(LOGIN_NAME) }
  {{- else }}
  - { name: MERIDIAN_USERNAME, value: admin }
  - { name: MERIDIAN_JOBS_TOKEN_FILE, value: /etc/meridian/login/jobs-token }
  {{- end }}
  - { name: MERIDIAN_PASSWORD_FILE, value: /etc/meridian/login/password }
mounts:
  - { name: credentials, mountPath: /etc/meridian/login, readOnly: true }
volumes:
  {{- /* Only these keys, because clusterSecret also holds the CA's. The password is used if there is no token. */}}
  - name: credentials
    projected:
      sources:
        - secret: { name: {{ quote $secret }}, items: [{ key: password, path: password }] }
        {{- if not $jobs.credentialsSecret }}
        - secret: { name: {{ quote $tokenSecret }}, optional: true, items: [{ key: jobs-token, path: jobs-token }] }
        {{- end }}
{{- end }}
{{- end -}}

{{/* Not empty if the nodes have accounts. */}}
{{- define "meridian.hasAccounts" -}}
{{- with .Values }}
{{- if or .clusterSecret .auth.adminPasswordSecret .auth.htpasswdSecret (.auth.sso).issuer (.config).auth }}true{{ end }}
{{- end }}
{{- end -}}

{{/* A claim that neither Helm, Argo CD nor Flux deletes. Takes `root`, `name`, `size` and `storageClass`. */}}
{{- define "meridian.keptClaim" }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .name }}
  namespace: {{ quote .root.Release.Namespace }}
  labels:
    {{- include "meridian.labels" .root | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  accessModes: [ReadWriteOnce]
  {{- with .storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .size }}
{{- end }}
