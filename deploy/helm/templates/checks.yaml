{{- /* Aliases of this chart get the same name. The subcharts of a release share .Release, so each notes its name there. */ -}}
{{- $taken := print "etcd-rust/" (include "etcd.name" .) -}}
{{- if ne (get .Release $taken | default .Template.BasePath) .Template.BasePath -}}
{{- fail (printf "two subcharts would be one cluster, %s: give one of them another fullnameOverride" (include "etcd.name" .)) -}}
{{- end -}}
{{- $_ := set .Release $taken .Template.BasePath -}}
{{- if and (eq .Values.autoCompactionMode "revision") (kindIs "string" .Values.autoCompactionRetention) -}}
{{- if not (regexMatch "^[0-9]+$" .Values.autoCompactionRetention) -}}
{{- fail (printf "autoCompactionMode is revision, so set autoCompactionRetention to a number of revisions: %s would never compact" .Values.autoCompactionRetention) -}}
{{- end -}}
{{- end -}}
{{- /* An integer is a number of hours. `dateModify` parses the duration. */ -}}
{{- $retention := .Values.autoCompactionRetention -}}
{{- $retention = ternary $retention (toString (int64 $retention)) (kindIs "string" $retention) -}}
{{- $retention = ternary (print $retention "h") $retention (regexMatch "^[0-9]+$" $retention) -}}
{{- $seconds := toDate "2006-01-02T15:04:05Z07:00" "1970-01-01T00:00:00Z" | dateModify $retention | unixEpoch | int64 -}}
{{- range $application, $entry := include "etcd.applications" . | fromJson -}}
{{- if and $entry.keyspace (or (ne $.Values.autoCompactionMode "periodic") (lt $seconds 600)) -}}
{{- fail (printf "the compactions of the keyspace of %s free no space, so it needs autoCompactionMode periodic, and an autoCompactionRetention of 10m or more" $application) -}}
{{- end -}}
{{- end -}}
{{- /*
Helm can see the running StatefulSet, so it refuses these changes before it applies anything. Where the chart is only
rendered, the API server refuses another volume, and an update to other peer URLs stalls.
*/ -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "etcd.name" .) -}}
{{- $text := toJson .spec -}}
{{- $page := "see deploy/manual/configure.md#grow-the-volumes" -}}
{{- if not ($text | contains "/usr/local/bin/etcd") -}}
{{- fail "the StatefulSet is not of this chart: see deploy/manual/bitnami.md" -}}
{{- end -}}
{{- if not ($text | contains (print (include "etcd.scheme" (list $ "peer")) "://0.0.0.0:2380")) -}}
{{- fail "TLS between the members cannot change: their URLs are part of their data" -}}
{{- end -}}
{{- range .spec.volumeClaimTemplates -}}
{{- /* The API server rewrites a size that has a fraction, or that a larger unit can express. */ -}}
{{- $size := .spec.resources.requests.storage -}}
{{- $unit := regexFind "[A-Za-z]+$" $size -}}
{{- if and (regexMatch (print "^[0-9]+" $unit "$") $.Values.persistence.size) (ne $size $.Values.persistence.size) -}}
{{- fail (printf "persistence.size is %s, but the StatefulSet has %s: %s" $.Values.persistence.size $size $page) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- /* The lookups come first, since their refusals hold whatever `insecure` says. */ -}}
{{- $open := list -}}
{{- if not (or .Values.auth.enabled (eq (include "etcd.tlsMode" (list . "server")) "mutual")) -}}
{{- $open = append $open "clients need neither a certificate (tls.enabled, tls.clients=mutual) nor a password (auth.enabled)" -}}
{{- end -}}
{{- if ne (include "etcd.tlsMode" (list . "peer")) "mutual" -}}
{{- $open = append $open "peers need no certificate (tls.enabled, tls.peers=mutual)" -}}
{{- end -}}
{{- if and $open (not .Values.insecure) -}}
{{- fail (printf "whoever reaches the members could read and change all data: %s. To accept that, or to upgrade such a cluster as it is, set insecure=true: see deploy/manual/helm-chart.md#an-open-cluster" (join ", and " $open)) -}}
{{- end -}}
{{- if and (.Values.backup).url (not .Values.backup.keySecret) -}}
{{- fail "whoever reads the bucket could read all data: set backup.keySecret to a secret whose entry backup.key has a key, or the word none to accept that. See deploy/manual/helm-chart.md#backup-values" -}}
{{- end -}}
