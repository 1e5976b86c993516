# Reports the images of this Kubernetes cluster every five minutes: see docs/images-in-use.md.
# Change the lines that are marked, then apply the file.
apiVersion: v1
kind: Namespace
metadata:
  name: meridian-in-use
  labels: { pod-security.kubernetes.io/enforce: restricted }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: reporter, namespace: meridian-in-use }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: meridian-in-use }
rules:
  - { apiGroups: [""], resources: [pods, replicationcontrollers], verbs: [list] }
  - {
      apiGroups: [apps],
      resources: [controllerrevisions, daemonsets, deployments, replicasets, statefulsets],
      verbs: [list],
    }
  - { apiGroups: [batch], resources: [cronjobs, jobs], verbs: [list] }
  # For the platforms of the machines. Without this rule, give --platform.
  - { apiGroups: [""], resources: [nodes], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: meridian-in-use }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: meridian-in-use }
subjects:
  - { kind: ServiceAccount, name: reporter, namespace: meridian-in-use }
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: report, namespace: meridian-in-use }
spec:
  schedule: "*/5 * * * *"
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: 240
      backoffLimit: 1
      template:
        spec:
          serviceAccountName: reporter
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: report
              image: example.com/meridian:VERSION # change: the image of your nodes
              args:
                - in-use
                - report
                - prod-us # change: a name for this Kubernetes cluster
                - --region=us # change: the region from which it pulls
                - --in-cluster
              env:
                - { name: MERIDIAN_SERVER, value: "https://us.registry.example.com" } # change: that region's address
                - { name: MERIDIAN_USERNAME, value: reporter }
                - { name: MERIDIAN_PASSWORD_FILE, value: /var/run/registry/token }
                # For a private CA, write /var/run/registry/ca.crt, and put that file into the ConfigMap registry-ca.
                - { name: MERIDIAN_CA_FILE, value: "" }
              resources:
                requests: { cpu: 100m, memory: 128Mi }
                limits: { memory: 512Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: registry, mountPath: /var/run/registry, readOnly: true }
          volumes:
            - name: registry
              projected:
                sources:
                  - serviceAccountToken:
                      audience: registry.example.com # change: the audience of the OIDC rule in the access file
                      path: token
                      expirationSeconds: 600
                  - configMap: { name: registry-ca, optional: true }
