{{/* The settings of a node. They are the same on every pod but for $(POD), and do not change with the number of replicas. */}}

{{/* The name at which other nodes and clients reach this pod. */}}
{{- define "effect-raft.host" -}}
$(POD).{{ include "effect-raft.name" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* In MiB. The store needs memory for three times its data, and 512 MiB more. */}}
{{- define "effect-raft.quota" -}}
{{- $mebibytes := mul (regexFind "[0-9]+" .Values.memory) (hasSuffix "Gi" .Values.memory | ternary 1024 1) -}}
{{ div (sub $mebibytes 512) 3 | min 2048 }}
{{- end -}}

{{/* Takes the context and a flag. Not empty if the value `args` has that flag. */}}
{{- define "effect-raft.hasArg" -}}
{{- range (first .).Values.args }}{{ if eq (splitList "=" . | first) (last $) }}yes{{ end }}{{ end -}}
{{- end -}}

{{/* The arguments of the store. They set only what is not in RAFT_OPTIONS. */}}
{{- define "effect-raft.storeArgs" -}}
- serve
{{- if not (include "effect-raft.hasArg" (list . "--quota")) }}
- --quota={{ include "effect-raft.quota" . }}
{{- end }}
{{- if not (include "effect-raft.hasArg" (list . "--history")) }}
{{- /* More than the default, so that a busy watch survives the move of its pod. */}}
- --history=64
{{- end }}
- --archive=$(ARCHIVE)
{{- if .Values.restore }}
- --restore=$(RESTORE)
{{- end }}
{{- end -}}

{{/* What the value `options` can override. The store gets the template's timeouts, because 500 ms cause elections on a busy machine. */}}
{{- define "effect-raft.defaults" -}}
{{- if .Values.store -}}
config: { electionTimeout: 2 seconds, requestTimeout: 6 seconds }
{{- end -}}
{{- end -}}

{{/* RAFT_OPTIONS, for the store and for an application. */}}
{{- define "effect-raft.options" -}}
{{- $name := include "effect-raft.name" . -}}
nodeId: $(POD)
# The first three pods create the cluster. Later ones join it. If all replicas were listed, scaling would change every pod's
# settings, and so restart them all.
members:
  {{- range until 3 }}
  {{ $name }}-{{ . }}: {{ $name }}-{{ . }}.{{ $name }}:7001
  {{- end }}
directory: /data/node
listen: "{{ .Values.listenHost }}:7001"
http:
  listen: "{{ .Values.listenHost }}:7101"
  url: https://{{ include "effect-raft.host" . }}:7101
  allowedHosts:
    - {{ $name }}-http
    - {{ $name }}-http.{{ .Release.Namespace }}.svc
    {{- range dig "http" "allowedHosts" list (.Values.options | default dict) }}
    - {{ quote . }}
    {{- end }}
clients:
  listen: "{{ .Values.listenHost }}:7201"
  address: {{ include "effect-raft.host" . }}:7201
tls: { certFile: /tls/tls.crt, keyFile: /tls/tls.key, caFile: /tls/ca.crt }
autopilot:
  kubernetes: { statefulSet: {{ quote $name }}, port: 7001 }
  # The node needs the rest of the grace period to close its files and to finish its last upload.
  maxStopDelay: {{ mul (sub .Values.gracePeriodSeconds 30) 1000 }}
{{- end -}}
