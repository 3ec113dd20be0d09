{{- /*
The volume claim of each pod as JSON, with `size` and `className`; empty if there is none.

Kubernetes refuses any change to the claims of a StatefulSet. So without a size in the values, a StatefulSet keeps the claim that it
has, and gets the default only if the cluster says that it does not exist yet.
*/ -}}
{{- define "bellwether.claim" -}}
{{- $storage := .Values.storage | default dict -}}
{{- $size := $storage.size | default "" -}}
{{- $class := $storage.className | default "" -}}
{{- $name := include "bellwether.name" . -}}
{{- if eq .Values.kind "DaemonSet" -}}
  {{- if not (has $size (list "" "none")) -}}
    {{- fail "storage.size: only a StatefulSet has volume claims; leave it empty, or set `kind: StatefulSet`" -}}
  {{- end -}}
{{- else if $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- with $installed.spec.volumeClaimTemplates -}}
    {{- if eq $size "none" -}}
      {{- fail (printf "storage.size: the StatefulSet %s has volume claims, which Kubernetes cannot remove; leave it empty" $name) -}}
    {{- end -}}
    {{- $size = $size | default (first .).spec.resources.requests.storage -}}
    {{- $class = $class | default (first .).spec.storageClassName -}}
  {{- else -}}
    {{- if not (has $size (list "" "none")) -}}
      {{- fail (printf "storage.size: Kubernetes cannot add volume claims to the StatefulSet %s; leave it empty, or see \"Add volumes\" in crates/manual/operations/kubernetes.md" $name) -}}
    {{- end -}}
  {{- end -}}
{{- else if not $size -}}
  {{- /* A cluster answers with a list, even if that has no items. Without a cluster, the answer is empty. */ -}}
  {{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" -}}
    {{- $size = "10Gi" -}}
  {{- end -}}
{{- end -}}
{{- if not (has $size (list "" "none")) -}}
  {{- dict "size" $size "className" $class | toJson -}}
{{- end -}}
{{- end }}

{{- /*
Not empty if the image is known to have the setting `stream_votes`: its tag is a version from 0.3 up to that of the chart. Earlier
programs do not start with the setting, and any other tag may be one of them.
*/ -}}
{{- define "bellwether.hasVotes" -}}
{{- with regexFind "^v?(0|[1-9][0-9]{0,3})[.](0|[1-9][0-9]{0,3})[.]" (.Values.image.tag | default .Chart.AppVersion) -}}
  {{- if semverCompare (printf ">=0.3.0, <=%s" $.Chart.AppVersion) (printf "%s0" .) }}true{{ end -}}
{{- end -}}
{{- end }}

{{- /* Not empty if `settings` has the key `stream_votes`, which a variable would override. */ -}}
{{- define "bellwether.setsVotes" -}}
{{- regexFind "(?m)^[ \t]*stream_votes[ \t]*=" (.Values.settings | default "") -}}
{{- end }}

{{- define "bellwether.noVolumes" -}}
These pods have no volumes. Streams, buckets, processes and messages on disk are deleted with their pods, and streams do not fail over.
{{- if eq .Values.kind "DaemonSet" }}
To keep streams, install with `kind: StatefulSet`.
{{- else }}
For a new installation, set `storage.size`. For a running one, see "Add volumes" in crates/manual/operations/kubernetes.md.
{{- end }}
{{- if not (or (include "bellwether.hasVotes" .) (include "bellwether.setsVotes" .)) }}
If `bellwether config show --example` of this image lists `stream_votes`, add `stream_votes = false` to `settings`.
{{- end }}
{{- end }}
