{{/* The mistakes for which the schema has no words: it could only print a regular expression. */}}
{{- define "effect-raft.checks" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" .Release.Name) -}}
  {{- fail (printf "The release is called %q. Expected at most 52 lowercase letters, digits and dashes, beginning with a letter" .Release.Name) -}}
{{- end -}}
{{- with .Values -}}
  {{- if or (not (regexMatch "^\\S+:[^/:\\s]+$" .image)) (hasSuffix ":latest" .image) -}}
    {{- fail (printf "image is %q. Expected NAME:TAG with a tag that never changes, so that a pod that restarts keeps its version" .image) -}}
  {{- end -}}
  {{- if not (regexMatch "^s3://[a-z0-9]" .archive) -}}
    {{- fail (printf "archive is %q. Expected s3://BUCKET/PREFIX, with the name of your bucket" .archive) -}}
  {{- end -}}
  {{- if not (regexMatch "^([\\w.-]+_[0-9a-f]{32}(~\\d+)?(@\\S+)?)?$" (.restore | default "")) -}}
    {{- fail (printf "restore is %q. Expected HISTORY or HISTORY@TIME, with the name that the waiting pods log" .restore) -}}
  {{- end -}}
  {{- if and .store (or .webPort .options) -}}
    {{- fail "webPort and options are for an application. The store takes further flags in args" -}}
  {{- end -}}
  {{- if and .store (lt (include "effect-raft.quota" $ | int) 1) -}}
    {{- fail (printf "memory is %s. The store needs 512Mi, and three times the size of its data" .memory) -}}
  {{- end -}}
  {{- if and .webPort (or (lt (int .webPort) 1024) (has (int .webPort) (list 7001 7101 7201))) -}}
    {{- fail (printf "webPort is %v. Expected a port from 1024 on, because the pod does not run as root, and none of the node's: 7001, 7101, 7201" .webPort) -}}
  {{- end -}}
  {{- range list "nodeId" "members" "join" "address" "listen" "directory" "tls" "autopilot" "archive" -}}
    {{- if hasKey ($.Values.options | default dict) . -}}
      {{- fail (printf "options.%s is set by the chart. Remove it" .) -}}
    {{- end -}}
  {{- end -}}
  {{- range list "POD" "PORT" "RAFT_OPTIONS" "ARCHIVE" "RESTORE" -}}
    {{- if hasKey ($.Values.env | default dict) . -}}
      {{- fail (printf "env.%s is set by the chart, from the values webPort, options, archive and restore. Remove it" .) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
