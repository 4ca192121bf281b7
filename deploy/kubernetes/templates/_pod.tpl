{{/* The pod template, before the value podTemplate is merged into it. */}}
{{- define "effect-raft.pod" -}}
{{- $name := include "effect-raft.name" . | quote -}}
metadata: { labels: { {{ include "effect-raft.labels" . }} } }
spec:
  serviceAccountName: {{ $name }}
  terminationGracePeriodSeconds: {{ int .Values.gracePeriodSeconds }}
  # The variables of a Service, such as SHOP_HTTP_PORT, could collide with those of the application.
  enableServiceLinks: false
  affinity:
    podAntiAffinity:
      # Two nodes on one machine would fail together.
      requiredDuringSchedulingIgnoredDuringExecution:
        - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { raft: {{ $name }} } } }
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector: { matchLabels: { raft: {{ $name }} } }
  securityContext:
    runAsNonRoot: true
    runAsUser: 12345
    runAsGroup: 12345
    # Gives the volumes to this group.
    fsGroup: 12345
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: node
      image: {{ quote .Values.image }}
      {{- $args := .Values.store | ternary (include "effect-raft.storeArgs" . | fromYamlArray) list }}
      {{- with concat $args (.Values.args | default list) }}
      args: {{- toYaml . | nindent 12 }}
      {{- end }}
      # A node with much data reads it before it answers.
      startupProbe:
        httpGet: { path: /livez, port: https, scheme: HTTPS }
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 120
      # Whether the node runs, not whether it has a leader: nodes without a majority must not be restarted.
      livenessProbe:
        httpGet: { path: /livez, port: https, scheme: HTTPS }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      # Whether the node has a leader and has caught up with it. So an update waits for each pod, and clients are sent to the others.
      readinessProbe:
        {{- if .Values.webPort }}
        httpGet: { path: /readyz, port: web }
        {{- else }}
        httpGet: { path: /readyz, port: https, scheme: HTTPS }
        {{- end }}
        periodSeconds: 5
        timeoutSeconds: 5
      # Until all machines know that the pod stops, clients are still sent there.
      lifecycle: { preStop: { sleep: { seconds: 3 } } }
      {{- with .Values.secret }}
      envFrom: [{ secretRef: { name: {{ quote . }} } }]
      {{- end }}
      env:
        - { name: POD, valueFrom: { fieldRef: { apiVersion: v1, fieldPath: metadata.name } } }
        - { name: ARCHIVE, value: {{ quote .Values.archive }} }
        {{- with .Values.restore }}
        - { name: RESTORE, value: {{ quote . }} }
        {{- end }}
        {{- $defaults := include "effect-raft.defaults" . | fromYaml }}
        {{- $options := mergeOverwrite $defaults (.Values.options | default dict | deepCopy) (include "effect-raft.options" . | fromYaml) }}
        - { name: RAFT_OPTIONS, value: {{ toJson $options | quote }} }
        {{- with .Values.webPort }}
        - { name: PORT, value: {{ quote . }} }
        - { name: LISTEN_HOST, value: {{ trimAll "[]" $.Values.listenHost | quote }} }
        {{- end }}
        # With these, `kubectl exec POD -- effect-raft status` needs no flags.
        - { name: EFFECT_RAFT_ENDPOINT, value: "https://localhost:7101" }
        - { name: EFFECT_RAFT_TLS_CERT, value: /tls/tls.crt }
        - { name: EFFECT_RAFT_TLS_KEY, value: /tls/tls.key }
        - { name: EFFECT_RAFT_TLS_CA, value: /tls/ca.crt }
        {{- range $key, $value := .Values.env }}
        - { name: {{ quote $key }}, value: {{ quote $value }} }
        {{- end }}
      ports:
        - { name: peers, containerPort: 7001 }
        - { name: https, containerPort: 7101 }
        - { name: clients, containerPort: 7201 }
        {{- with .Values.webPort }}
        - { name: web, containerPort: {{ . }} }
        {{- end }}
      resources:
        requests: { cpu: {{ quote .Values.cpu }}, memory: {{ .Values.memory }} }
        limits: { memory: {{ .Values.memory }} }
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      volumeMounts:
        # The node's directory is /data/node, because the volume itself can contain lost+found.
        - { name: data, mountPath: /data }
        - { name: tls, mountPath: /tls, readOnly: true }
        - { name: tmp, mountPath: /tmp }
  volumes:
    - name: tls
      secret:
        secretName: {{ .Values.tlsSecret | default (printf "%s-tls" (include "effect-raft.name" .)) | quote }}
        defaultMode: 288 # 0440
    - { name: tmp, emptyDir: {} }
{{- end -}}

{{/*
Takes two maps, and merges the second into the first. Helm's own merge would replace a list, and so drop the chart's volumes. Here
lists are appended, except that an item which the chart has too is merged into that one. An empty string removes a field. The
usual value for that is null, but if another chart has this one as a dependency, Helm drops a null before these templates see it.
*/}}
{{- define "effect-raft.merge" -}}
{{- $target := first . -}}
{{- range $key, $value := last . -}}
  {{- $own := get $target $key -}}
  {{- if kindIs "invalid" $value -}}
    {{- /* A key whose entries are commented out changes nothing. */ -}}
  {{- else if and (hasKey $target $key) (eq (toString $value) "") -}}
    {{- $_ := unset $target $key -}}
  {{- else if and (kindIs "map" $own) (kindIs "map" $value) -}}
    {{- include "effect-raft.merge" (list $own $value) -}}
  {{- else if and (kindIs "slice" $own) (kindIs "slice" $value) -}}
    {{- $id := get (dict "containers" "name" "volumes" "name" "topologySpreadConstraints" "topologyKey") $key -}}
    {{- range $item := $value -}}
      {{- $same := dict -}}
      {{- range $own }}{{ if and $id (eq (get . $id) (get $item $id)) }}{{ $same = . }}{{ end }}{{ end -}}
      {{- if $same -}}
        {{- include "effect-raft.merge" (list $same $item) -}}
      {{- else -}}
        {{- $_ := set $target $key (append (get $target $key) .) -}}
      {{- end -}}
    {{- end -}}
  {{- else -}}
    {{- $_ := set $target $key $value -}}
  {{- end -}}
{{- end -}}
{{- end -}}
