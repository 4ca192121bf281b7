{{- include "effect-raft.checks" . -}}
{{- $name := include "effect-raft.name" . | quote -}}
{{- $pod := include "effect-raft.pod" . | fromYaml -}}
{{- with $pod.Error }}{{ fail . }}{{ end -}}
{{- include "effect-raft.merge" (list $pod (.Values.podTemplate | default dict)) -}}
{{- $node := first $pod.spec.containers -}}
{{- $variables := list -}}
{{- range $node.env -}}
  {{- if has .name $variables }}{{ fail (printf "podTemplate has the variable %s, which is already set. Remove it" .name) }}{{ end -}}
  {{- $variables = append $variables .name -}}
{{- end -}}
{{- /* After the merge, so that no command or probe of podTemplate survives. `sleep` ignores SIGTERM. */ -}}
{{- if .Values.maintenance -}}
  {{- range list "args" "startupProbe" "livenessProbe" "readinessProbe" "lifecycle" }}{{ $_ := unset $node . }}{{ end -}}
  {{- $_ := set $node "command" (list "sleep" "infinity") -}}
  {{- $_ := set $pod.spec "terminationGracePeriodSeconds" 1 -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: {{ $name }}, namespace: {{ quote .Release.Namespace }}, labels: { {{ include "effect-raft.labels" . }} } }
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  selector: { matchLabels: { raft: {{ $name }} } }
  # No pod is ready before a majority runs, so they must not wait for each other. An update still replaces one pod at a time.
  podManagementPolicy: Parallel
  template:
    {{- toYaml $pod | nindent 4 }}
  # Neither fewer replicas nor `helm uninstall` deletes a volume. The defaults are spelt out, because a server-side apply compares
  # this list as a whole, and would report a conflict or a difference.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        volumeMode: Filesystem
        resources: { requests: { storage: {{ .Values.storage.size }} } }
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
      status: { phase: Pending }
---
# Only one node at a time may be evicted, for example to update its machine.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: {{ $name }}, namespace: {{ quote .Release.Namespace }}, labels: { {{ include "effect-raft.labels" . }} } }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { raft: {{ $name }} } }
