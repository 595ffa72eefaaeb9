{{/*
The pod of a daemon or a hook, with the user's patch. Takes a dict: the `root`, the name of the `component`, its
`values`, and what is its `own`: `container` (fields), `name` (of that container), `settings`, `fromPod` (settings that
are fields of the pod), `env`, `volumes`, `volumeMounts`, `stopSeconds`, `sidecar` (a second container) and `inheritedPatch`.
*/}}
{{- define "rainband.pod" -}}
{{- $pod := include "rainband.patchedPod" . | fromYaml -}}
{{- $main := first $pod.spec.containers -}}
{{- $_ := set $main "env" (append $main.env (dict "name" "RAINBAND_POD_REVISION" "value" (include "rainband.revision" .))) -}}
{{ toYaml $pod }}
{{- end }}

{{/* A digest of such a pod, which its daemon reports to Nimbus. It changes only if the pod restarts anyway. */}}
{{- define "rainband.revision" -}}
{{ include "rainband.patchedPod" . | sha256sum | trunc 12 }}
{{- end }}

{{- define "rainband.patchedPod" -}}
{{- $pod := include "rainband.basePod" . | fromYaml -}}
{{- with $pod.Error }}{{ fail . }}{{ end -}}
{{- range compact (list .own.inheritedPatch .values.podPatch) }}{{ include "rainband.patch" (list $pod (toJson . | fromJson)) }}{{ end -}}
{{- range concat (rest $pod.spec.containers) ($pod.spec.initContainers | default list) -}}
{{- if not .image }}{{ fail (printf "podPatch: the container %q of %s has no image. To change rainband's own, name it %q" .name $.component (first $pod.spec.containers).name) }}{{ end -}}
{{- if not (hasKey . "securityContext") }}{{ $_ := set . "securityContext" $.root.Values.securityContext }}{{ end -}}
{{- end -}}
{{ toYaml $pod }}
{{- end }}

{{/* Settings are variables, so that hooks and `kubectl exec` have them too. */}}
{{- define "rainband.basePod" -}}
{{- $all := .root.Values -}}
{{- $image := mergeOverwrite (deepCopy $all.image) (.values.image | default dict) -}}
{{- $fields := pick $all "serviceAccountName" "imagePullSecrets" -}}
{{- range $field, $value := pick .values "serviceAccountName" "nodeSelector" "tolerations" "affinity" "priorityClassName" }}{{ $_ := set $fields $field $value }}{{ end -}}
{{- $shared := dict "state.dir" "/var/lib/rainband/state" "keys.dir" "/etc/rainband/keys" "nimbus.seeds" (include "rainband.seeds" .root) -}}
{{- $shared = merge $shared (dict "log.format" "json" "log.to.output" true) -}}
metadata:
  labels:
    {{- include "rainband.selector" (list .root .component) | nindent 4 }}
    {{- with .values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with .values.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  # Kubernetes would set variables such as RAINBAND_NIMBUS_PORT, which are settings.
  enableServiceLinks: false
  automountServiceAccountToken: false
  # The pause container then reaps what the children of workers leave behind.
  shareProcessNamespace: true
  terminationGracePeriodSeconds: {{ .own.stopSeconds | default 30 }}
  securityContext: {{- toYaml $all.podSecurityContext | nindent 4 }}
  {{- range $field, $value := $fields }}
  {{- if $value }}{{ dict $field $value | toYaml | nindent 2 }}{{ end }}
  {{- end }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "rainband.selector" (list .root .component) | nindent 10 }}
  containers:
    - name: {{ .own.name | default (first .own.container.args) }}
      image: "{{ $image.repository }}:{{ $image.tag | default .root.Chart.AppVersion | toJson | trimAll "\"" }}"
      imagePullPolicy: {{ $image.pullPolicy }}
      {{- toYaml .own.container | nindent 6 }}
      resources: {{- toYaml .values.resources | nindent 8 }}
      securityContext: {{- toYaml $all.securityContext | nindent 8 }}
      env:
        - {name: HOME, value: /var/lib/rainband}
        {{- range $key, $path := .own.fromPod }}
        - name: RAINBAND_{{ upper $key | replace "." "_" }}
          valueFrom: {fieldRef: {fieldPath: {{ $path }}}}
        {{- end }}
        {{- range $key, $value := mergeOverwrite $shared (deepCopy $all.config) (.values.config | default dict) (.own.settings | default dict) }}
        - name: RAINBAND_{{ upper $key | replace "." "_" }}
          value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
        {{- end }}
        {{- with .own.env }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- with .values.env }}{{ toYaml . | nindent 8 }}{{ end }}
      volumeMounts:
        - {name: state, mountPath: /var/lib/rainband}
        - {name: keys, mountPath: /etc/rainband/keys, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- with .own.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- with .values.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- with .own.sidecar }}
    - {{- mergeOverwrite (dict "name" "proxy" "securityContext" (deepCopy $all.securityContext)) . | toYaml | nindent 6 }}
    {{- end }}
  volumes:
    - name: keys
      secret:
        secretName: {{ $all.keys.existingSecret | default (printf "%s-key" (include "rainband.name" .root)) | quote }}
        defaultMode: 0440
    - {name: tmp, emptyDir: {}}
    {{- with .own.volumes }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- with .values.volumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{/* Such pods, with a volume each if they have `storage`, their headless Service, and a budget that evicts one at a time.
With its own `minReadySeconds`, an update waits for that long before it stops the next pod. */}}
{{- define "rainband.statefulSet" -}}
{{- $component := list .root .component -}}
apiVersion: v1
kind: Service
metadata: {{- include "rainband.metadata" $component | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "rainband.selector" $component | nindent 4 }}
  ports: [{name: {{ (first .own.container.ports).name }}, port: {{ .values.port }}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "rainband.metadata" $component | nindent 2 }}
spec:
  serviceName: {{ include "rainband.name" .root }}-{{ .component }}
  replicas: {{ int .values.replicas }}
  podManagementPolicy: Parallel
  {{- with .own.minReadySeconds }}
  minReadySeconds: {{ . }}
  {{- end }}
  selector:
    matchLabels: {{- include "rainband.selector" $component | nindent 6 }}
  template: {{- include "rainband.pod" . | nindent 4 }}
  {{- if .values.storage }}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .values.storage.size }}}}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "rainband.metadata" $component | nindent 2 }}
spec:
  maxUnavailable: 1
  {{- if semverCompare ">=1.27-0" .root.Capabilities.KubeVersion.Version }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels: {{- include "rainband.selector" $component | nindent 6 }}
{{- end }}

{{/* Takes a port. Nimbus answers only with the key, and the page only with a token. */}}
{{- define "rainband.tcpProbes" -}}
startupProbe: {tcpSocket: {port: {{ . }}}, periodSeconds: 2, failureThreshold: 90}
readinessProbe: {tcpSocket: {port: {{ . }}}, periodSeconds: 5}
livenessProbe: {tcpSocket: {port: {{ . }}}, timeoutSeconds: 5, failureThreshold: 6}
{{- end }}
