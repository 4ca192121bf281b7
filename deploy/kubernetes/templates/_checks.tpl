{{/* The mistakes for which the schema has no words: it could only print a regular expression. */}}
{{- define "effect-raft.checks" -}}
{{- $name := include "effect-raft.name" . -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) -}}
  {{- fail (printf "The name of the release, or fullnameOverride, is %q. Expected at most 52 lowercase letters, digits and dashes, beginning with a letter" $name) -}}
{{- end -}}
{{- with .Values -}}
  {{- if or (not (regexMatch "^\\S+:[^/:\\s]+$" .image)) (hasSuffix ":latest" .image) -}}
    {{- fail (printf "image is %q. Expected NAME:TAG with a tag that never changes, so that a pod that restarts keeps its version" .image) -}}
  {{- end -}}
  {{- if not (regexMatch "^s3://[a-z0-9]" .archive) -}}
    {{- fail (printf "archive is %q. Expected s3://BUCKET/PREFIX, with the name of your bucket" .archive) -}}
  {{- end -}}
  {{- if not (regexMatch "^([\\w.-]+_[0-9a-f]{32}(~\\d+)?(@(\\d+|[\\d-]{10}T[\\d:.]{5,}(Z|[+-][\\d:]{5})))?)?$" (.restore | default "")) -}}
    {{- fail (printf "restore is %q. Expected HISTORY or HISTORY@TIME, with a name from `effect-raft archive list`, and a time with its zone, such as 2026-03-01T14:30:00Z" .restore) -}}
  {{- end -}}
  {{- if and .store .webPort -}}
    {{- fail "webPort is for an application. Remove it" -}}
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
  {{- range $port := list "http" "clients" -}}
    {{- $given := dig $port dict ($.Values.options | default dict) -}}
    {{- if or (not (kindIs "map" $given)) (pick $given "listen" "url" "address") -}}
      {{- fail (printf "options.%s has an address, which is set by the chart. Expected a map of other options" $port) -}}
    {{- end -}}
  {{- end -}}
  {{- range keys (.env | default dict) | sortAlpha -}}
    {{- if regexMatch "^(POD|PORT|LISTEN_HOST|RAFT_OPTIONS|ARCHIVE|RESTORE|EFFECT_RAFT_(ENDPOINT|TLS_.*))$" . -}}
      {{- fail (printf "env.%s is set by the chart. Remove it, and see the values webPort, listenHost, options, archive and restore" .) -}}
    {{- end -}}
  {{- end -}}
  {{- if .store -}}
    {{- range .args -}}
      {{- $flag := splitList "=" . | first -}}
      {{- if regexMatch "^--(node-id|member|join|(no-)?autopilot|max-stop-delay|directory|listen|http(-url)?|clients(-at)?|allowed-host|archive|restore)$" $flag -}}
        {{- fail (printf "args has %s, which is set by the chart. Remove it, and see the values options, archive and restore" $flag) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
