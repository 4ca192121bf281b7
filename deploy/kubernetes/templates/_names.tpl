{{/* The name of the StatefulSet, from which all other names follow. */}}
{{- define "effect-raft.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end -}}

{{/* The labels of every object, to be put between braces. Selectors use only `raft`. */}}
{{- define "effect-raft.labels" -}}
raft: {{ include "effect-raft.name" . | quote -}}
, app.kubernetes.io/name: {{ quote .Chart.Name -}}
, app.kubernetes.io/instance: {{ quote .Release.Name -}}
, app.kubernetes.io/managed-by: {{ quote .Release.Service -}}
{{- end -}}
