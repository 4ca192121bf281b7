{{- include "effect-raft.checks" . -}}
{{- $name := quote .Release.Name -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: {{ $name }}, namespace: {{ quote .Release.Namespace }}, labels: { raft: {{ $name }} } }
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  selector: { matchLabels: { raft: {{ $name }} } }
  # No pod is ready before a majority runs, so they must not wait for each other. An update still replaces one pod at a time.
  podManagementPolicy: Parallel
  template:
    metadata: { labels: { raft: {{ $name }} } }
    spec:
      serviceAccountName: {{ $name }}
      # `sleep` ignores SIGTERM.
      terminationGracePeriodSeconds: {{ .Values.maintenance | ternary 1 (int .Values.gracePeriodSeconds) }}
      # The variables of a Service, such as SHOP_HTTP_PORT, could collide with those of the application.
      enableServiceLinks: false
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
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
          {{- if .Values.maintenance }}
          command: [sleep, infinity]
          {{- else }}
          {{- $args := .Values.store | ternary (include "effect-raft.storeArgs" . | fromYamlArray) list }}
          {{- with concat $args (.Values.args | default list) }}
          args: {{- toYaml . | nindent 12 }}
          {{- end }}
          # A node with much data reads it before it answers.
          startupProbe:
            httpGet: { path: /livez, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          # Whether the node runs, not whether it has a leader: nodes without a majority must not be restarted.
          livenessProbe:
            httpGet: { path: /livez, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Whether the node has a leader and has caught up with it. So an update waits for each pod, and clients are sent to the others.
          readinessProbe:
            {{- if .Values.webPort }}
            httpGet: { path: /readyz, port: web }
            {{- else }}
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 5
          # Until all machines know that the pod stops, clients are still sent there.
          lifecycle: { preStop: { sleep: { seconds: 3 } } }
          {{- end }}
          {{- with .Values.secret }}
          envFrom: [{ secretRef: { name: {{ quote . }} } }]
          {{- end }}
          env:
            - { name: POD, valueFrom: { fieldRef: { apiVersion: v1, fieldPath: metadata.name } } }
            - { name: ARCHIVE, value: {{ quote .Values.archive }} }
            - { name: RESTORE, value: "file:/settings/restore" }
            {{- $options := mergeOverwrite (.Values.options | default dict | deepCopy) (include "effect-raft.options" . | fromYaml) }}
            - { name: RAFT_OPTIONS, value: {{ toJson $options | quote }} }
            {{- with .Values.webPort }}
            - { name: PORT, value: {{ quote . }} }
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
            - { name: http, containerPort: 7101 }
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
            - { name: settings, mountPath: /settings, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tls
          secret:
            secretName: {{ .Values.tlsSecret | default (printf "%s-tls" .Release.Name) | quote }}
            defaultMode: 288 # 0440
        - { name: settings, configMap: { name: {{ .Release.Name }}-settings } }
        - { name: tmp, emptyDir: {} }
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
metadata: { name: {{ $name }}, namespace: {{ quote .Release.Namespace }}, labels: { raft: {{ $name }} } }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { raft: {{ $name }} } }
---
# A file and not a variable, because a rollout would get stuck at the first pod: nodes that wait for a restore are not ready.
apiVersion: v1
kind: ConfigMap
metadata: { name: {{ .Release.Name }}-settings, namespace: {{ quote .Release.Namespace }}, labels: { raft: {{ $name }} } }
data:
  restore: {{ .Values.restore | default "" | quote }}
