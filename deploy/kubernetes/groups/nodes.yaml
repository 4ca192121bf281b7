# A pod is a node, with one container for each group. ../cluster/nodes.yaml has the reasons for the settings that both share.
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: votes }
spec:
  serviceName: votes
  replicas: 3
  # The pod votes-1 is the node n1. Needs Kubernetes 1.28.
  ordinals: { start: 1 }
  selector: { matchLabels: { app: votes } }
  podManagementPolicy: Parallel
  template:
    metadata: { labels: { app: votes } }
    spec:
      automountServiceAccountToken: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: votes } } }
      securityContext:
        runAsNonRoot: true
        runAsUser: 12345
        runAsGroup: 12345
        fsGroup: 12345
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: group-0
          image: votes
          args: [node.ts, n$(ORDINAL), "0", $(START)]
          ports: [{ name: http-0, containerPort: 7101 }]
          startupProbe:
            { httpGet: { path: /livez, port: 7101, scheme: HTTPS }, timeoutSeconds: 5, failureThreshold: 60 }
          livenessProbe:
            { httpGet: { path: /livez, port: 7101, scheme: HTTPS }, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: 7101, scheme: HTTPS }, timeoutSeconds: 5 }
          env: &env
            - {
                name: ORDINAL,
                valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
              }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: DOMAIN, value: votes.$(NAMESPACE).svc.cluster.local }
            - { name: TLS, value: /tls }
            # Change it to --join when every group has a leader, so that nodes without data never create a new cluster.
            - { name: START, value: --create }
          # A group can use one core. No CPU limit: a throttled leader loses its leadership.
          resources: &resources { requests: { cpu: 500m, memory: 512Mi }, limits: { memory: 512Mi } }
          securityContext: &security
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts: &mounts
            - { name: data, mountPath: /app/data }
            - { name: tls, mountPath: /tls, readOnly: true }
        - name: group-1
          image: votes
          args: [node.ts, n$(ORDINAL), "1", $(START)]
          ports: [{ name: http-1, containerPort: 7102 }]
          startupProbe:
            { httpGet: { path: /livez, port: 7102, scheme: HTTPS }, timeoutSeconds: 5, failureThreshold: 60 }
          livenessProbe:
            { httpGet: { path: /livez, port: 7102, scheme: HTTPS }, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: 7102, scheme: HTTPS }, timeoutSeconds: 5 }
          env: *env
          resources: *resources
          securityContext: *security
          volumeMounts: *mounts
        - name: group-2
          image: votes
          args: [node.ts, n$(ORDINAL), "2", $(START)]
          ports: [{ name: http-2, containerPort: 7103 }]
          startupProbe:
            { httpGet: { path: /livez, port: 7103, scheme: HTTPS }, timeoutSeconds: 5, failureThreshold: 60 }
          livenessProbe:
            { httpGet: { path: /livez, port: 7103, scheme: HTTPS }, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: 7103, scheme: HTTPS }, timeoutSeconds: 5 }
          env: *env
          resources: *resources
          securityContext: *security
          volumeMounts: *mounts
      volumes:
        - name: tls
          secret: { secretName: votes-tls, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
---
# A name for each pod, such as votes-1.votes, for the other nodes and for clients.
apiVersion: v1
kind: Service
metadata: { name: votes, labels: { app: votes } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: votes }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: votes }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: votes } }
