{{- /*
The volume claim of each pod as JSON, with `size` and `className`; empty if there is none.

Kubernetes refuses any change to the claims of a StatefulSet. So without a size in the values, a StatefulSet keeps the claim that it
has, and gets the default only if the cluster says that it does not exist yet. Without a cluster to ask, either guess could be
wrong, so the values must say it.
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
  {{- else if not .Values.ephemeral -}}
    {{- fail "storage.size: `helm template` and Argo CD cannot see whether the pods have volumes, so name a size. For a new installation, set one such as 10Gi. If it already runs without volumes, set `none`, because Kubernetes cannot add volume claims; then see \"Add volumes\" in crates/manual/operations/kubernetes.md" -}}
  {{- end -}}
{{- end -}}
{{- if not (has $size (list "" "none")) -}}
  {{- dict "size" $size "className" $class | toJson -}}
{{- end -}}
{{- end }}

{{- /* Seconds for which a stopping node may drain. With `--reuse-values`, keys that the installed chart lacked are missing. */ -}}
{{- define "bellwether.drain" -}}
{{- if or (include "bellwether.claim" .) .Values.ephemeral -}}
  {{- int .Values.stopping.drain -}}
{{- else -}}
  {{- max .Values.stopping.drain (dig "drainWithoutVolumes" 120 .Values.stopping) -}}
{{- end -}}
{{- end }}

{{- /* Further seconds for copies of streams. Empty for ephemeral nodes, which have none. */ -}}
{{- define "bellwether.copy" -}}
{{- if not .Values.ephemeral -}}
  {{- int (dig "copy" 300 .Values.stopping) -}}
{{- end -}}
{{- end }}

{{- /*
Bytes of history: a tenth of the claim up to 1 GiB, or 256 MiB without a claim. A node may see the whole disk of its host in place
of its volume. Empty if `settings` has the key.
*/ -}}
{{- define "bellwether.history" -}}
{{- $isSet := regexMatch "(?m)^\\s*[\"']?history_bytes" (.Values.settings | default "") -}}
{{- if not $isSet -}}
  {{- with include "bellwether.claim" . -}}
    {{- $size := toString (fromJson .).size -}}
    {{- $unit := get (dict "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15) (regexFind "[kKMGTP]" $size) | default 1 -}}
    {{- min 1073741824 (int64 (mulf (regexFind "^[0-9.e+]+" $size) $unit 0.1)) -}}
  {{- else -}}
    268435456
  {{- end -}}
{{- end -}}
{{- end }}

{{- define "bellwether.noVolumes" -}}
These pods have no volumes. Streams, buckets and processes outlast a rollout only if they have copies, which needs three pods.
They are lost if all pods stop. Jobs of plain topics and other messages on disk are deleted with their pod.
{{- if eq .Values.kind "DaemonSet" }}
For volumes, install with `kind: StatefulSet`.
{{- else }}
For a new installation, set `storage.size`. For a running one, see "Add volumes" in crates/manual/operations/kubernetes.md.
{{- end }}
{{- if .Values.seeds }}
If other nodes of this zone have lasting disks, set `ephemeral: true`, so that streams are kept only there.
{{- end }}
{{- end }}
