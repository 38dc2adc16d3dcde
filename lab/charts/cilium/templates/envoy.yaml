{{- if include "cilium.envoyDaemonSet" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: cilium-envoy
  namespace: {{ .Release.Namespace }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: cilium-envoy
  namespace: {{ .Release.Namespace }}
  labels:
    k8s-app: cilium-envoy
    app.kubernetes.io/part-of: cilium
    app.kubernetes.io/name: cilium-envoy
spec:
  selector:
    matchLabels:
      k8s-app: cilium-envoy
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 2
  template:
    metadata:
      annotations:
        {{- if .Values.envoy.rollOutPods }}
        {{- include "cilium.configChecksum" . | nindent 8 }}
        {{- else }}
        prometheus.io/port: "9964"
        {{- end }}
      labels:
        k8s-app: cilium-envoy
        app.kubernetes.io/part-of: cilium
        app.kubernetes.io/name: cilium-envoy
    spec:
      hostNetwork: true
      priorityClassName: {{ .Values.priorityClassName }}
      serviceAccountName: cilium-envoy
      nodeSelector:
        kubernetes.io/os: linux
      {{- with .Values.envoy.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: cilium-envoy
          image: {{ include "cilium.image" .Values.envoy.image | quote }}
          command: [/usr/bin/cilium-envoy-starter]
          readinessProbe:
            httpGet: {host: 127.0.0.1, path: /healthz, port: 9878}
          env:
            {{- include "cilium.apiEnvironment" . | nindent 12 }}
{{- end }}
