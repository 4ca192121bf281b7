{{- $name := include "effect-raft.name" . | quote -}}
# A name for each pod, such as shop-0.shop, for the other nodes and for native clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: { {{ include "effect-raft.labels" . }}, app.kubernetes.io/component: nodes }
spec:
  clusterIP: None
  # A node must find the others before it can be ready.
  publishNotReadyAddresses: true
  selector: { raft: {{ $name }} }
  ports:
    - { name: peers, port: 7001 }
    - { name: https, port: 7101 }
    - { name: clients, port: 7201 }
{{- if or .Values.store .Values.webPort }}
---
# One name for HTTP clients. It leads to any pod that is ready, because each of them answers all requests.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "effect-raft.name" . }}-http
  namespace: {{ quote .Release.Namespace }}
  labels: { {{ include "effect-raft.labels" . }}, app.kubernetes.io/component: http }
spec:
  selector: { raft: {{ $name }} }
  ports:
    {{- if .Values.store }}
    - { name: https, port: 7101 }
    {{- else }}
    - { name: web, port: 80, targetPort: web }
    {{- end }}
{{- end }}
