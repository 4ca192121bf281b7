{{/* The settings of a node. They are the same on every pod but for $(POD), and do not change with the number of replicas. */}}

{{/* The name at which other nodes and clients reach this pod. */}}
{{- define "effect-raft.host" -}}
$(POD).{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* The first three pods create the cluster. Later ones join it. */}}
{{- define "effect-raft.members" -}}
{{- range until 3 }}
{{ $.Release.Name }}-{{ . }}: {{ $.Release.Name }}-{{ . }}.{{ $.Release.Name }}:7001
{{- end -}}
{{- end -}}

{{/* The node needs the rest of the grace period to close its files and to finish its last upload. */}}
{{- define "effect-raft.maxStopDelayMillis" -}}
{{ mul (sub .Values.gracePeriodSeconds 30) 1000 }}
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

{{/* The arguments of the store. It finds its certificate by the variables that the command in the pod uses too. */}}
{{- define "effect-raft.storeArgs" -}}
- serve
- --node-id=$(POD)
{{- range $id, $address := include "effect-raft.members" . | fromYaml }}
- --member={{ $id }}={{ $address }}
{{- end }}
- --autopilot
- --stateful-set={{ .Release.Name }}
- --max-stop-delay={{ include "effect-raft.maxStopDelayMillis" . }}
- --directory=/data/node
- --listen={{ .Values.listenHost }}:7001
- --http={{ .Values.listenHost }}:7101
- --http-url=https://{{ include "effect-raft.host" . }}:7101
- --clients={{ .Values.listenHost }}:7201
- --clients-at={{ include "effect-raft.host" . }}:7201
- --allowed-host={{ .Release.Name }}-http
- --allowed-host={{ .Release.Name }}-http.{{ .Release.Namespace }}.svc
{{- if not (include "effect-raft.hasArg" (list . "--quota")) }}
- --quota={{ include "effect-raft.quota" . }}
{{- end }}
{{- if not (include "effect-raft.hasArg" (list . "--history")) }}
{{- /* More than the default, so that a busy watch survives the move of its pod. */}}
- --history=64
{{- end }}
- --archive=$(ARCHIVE)
- --restore=$(RESTORE)
{{- end -}}

{{/* The options of an application's NodeRaft.layer. */}}
{{- define "effect-raft.options" -}}
nodeId: $(POD)
members: {{ include "effect-raft.members" . | fromYaml | toJson }}
directory: /data/node
listen: "{{ .Values.listenHost }}:7001"
http:
  listen: "{{ .Values.listenHost }}:7101"
  url: https://{{ include "effect-raft.host" . }}:7101
clients:
  listen: "{{ .Values.listenHost }}:7201"
  address: {{ include "effect-raft.host" . }}:7201
tls: { certificateFile: /tls/tls.crt, keyFile: /tls/tls.key, authorityFile: /tls/ca.crt }
autopilot:
  kubernetes: { statefulSet: {{ quote .Release.Name }}, port: 7001 }
  maxStopDelay: {{ include "effect-raft.maxStopDelayMillis" . }}
{{- end -}}
