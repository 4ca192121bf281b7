apiVersion: apps/v1
kind: StatefulSet
metadata: { name: effect-raft }
spec:
  serviceName: effect-raft
  replicas: 3
  selector: { matchLabels: { app: effect-raft } }
  # No pod is ready before a majority runs, so they must not wait for each other. An update replaces one pod at a time, but it also
  # begins while another pod is not ready, so wait for all of them before you apply a change.
  podManagementPolicy: Parallel
  template:
    metadata: { labels: { app: effect-raft } }
    spec:
      # At SIGTERM, a leader hands over before it stops. That takes a few seconds at most.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      affinity:
        podAntiAffinity:
          # Two nodes on one machine would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: effect-raft } } }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: effect-raft } }
      securityContext:
        runAsNonRoot: true
        runAsUser: 12345
        runAsGroup: 12345
        # Gives the volumes to this group.
        fsGroup: 12345
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: effect-raft
          image: effect-raft
          args:
            - serve
            # One for each pod. The archive keeps pods that have lost their volumes from creating an empty cluster.
            - --member=effect-raft-0=effect-raft-0.effect-raft:7001
            - --member=effect-raft-1=effect-raft-1.effect-raft:7001
            - --member=effect-raft-2=effect-raft-2.effect-raft:7001
            - --node-id=$(POD)
            - --autopilot
            # Not the volume itself, which can contain lost+found.
            - --directory=/data/$(POD)
            - --listen=0.0.0.0:7001
            - --http=0.0.0.0:7101
            - --http-url=https://$(POD).effect-raft.$(NAMESPACE).svc:7101
            - --clients=0.0.0.0:7201
            - --clients-at=$(POD).effect-raft.$(NAMESPACE).svc:7201
            - --allowed-host=effect-raft-http
            - --allowed-host=effect-raft-http.$(NAMESPACE).svc
            # The memory limit must be three times the quota, and 512 MiB more.
            - --quota=512
            # More than the default, so that a busy watch survives the move of its pod.
            - --history=64
            - --archive=$(ARCHIVE)
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            - --tls-ca=/tls/ca.crt
          # ARCHIVE, and the credentials for it.
          envFrom: [{ secretRef: { name: effect-raft-archive } }]
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            # For commands that are run with `kubectl exec`.
            - { name: EFFECT_RAFT_ENDPOINT, value: "https://$(POD).effect-raft.$(NAMESPACE).svc:7101" }
          ports:
            - { name: peers, containerPort: 7001 }
            - { name: http, containerPort: 7101 }
            - { name: clients, containerPort: 7201 }
          # Whether the node runs, not whether it has a leader: nodes without a majority must not be restarted.
          livenessProbe:
            httpGet: { path: /livez, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A node with much data reads it before it answers.
          startupProbe:
            httpGet: { path: /livez, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          # Whether the node has a leader and has caught up with it. So an update waits for each pod, and clients are sent to the others.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          # Until all machines know that the pod stops, clients are still sent there.
          lifecycle: { preStop: { exec: { command: [sleep, "3"] } } }
          resources:
            # Three times the data and 512 MiB (docs/guides/store/docker.md#what-a-container-needs), so this is for 512 MiB of data.
            requests: { cpu: 500m, memory: 2Gi }
            # No limit for the processor: it makes a node pause, which delays calls and can cost the leadership.
            limits: { memory: 2Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /tls, readOnly: true }
      volumes:
        - name: tls
          secret: { secretName: effect-raft-tls, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
