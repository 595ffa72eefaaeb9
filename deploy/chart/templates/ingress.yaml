{{- $ingress := .Values.ui.ingress | default dict }}
{{- if $ingress.enabled }}
{{- if not .Values.ui.enabled }}{{ fail "The Ingress leads to the page. Set ui.enabled=true, or ui.ingress.enabled=false" }}{{ end }}
{{- $host := required "The Ingress needs a host name. Set ui.ingress.host" $ingress.host }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "rainband.metadata" (list . "ui") | nindent 2 }}
  {{- with $ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls: [{hosts: [{{ quote $host }}], secretName: {{ quote . }}}]
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "rainband.name" . }}-ui
                port: {number: {{ include "rainband.frontPort" . }}}
{{- end }}
