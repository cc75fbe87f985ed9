{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- $me := dict "root" . "name" "test" "component" "operation" "annotations" $hook }}
{{- $mounts := list (dict "name" "facts" "mountPath" "/facts" "readOnly" true) }}
{{- $steps := list
  (dict "name" "create" "arguments" (list "db" "create" "annals-test" "--if-not-exists"))
  (dict "name" "write" "arguments" (list "transact" "annals-test" "/facts/write.edn"))
  (dict "name" "read" "arguments" (list "query" "annals-test" "[:find ?name :where [_ :check/name ?name]]"))
  (dict "name" "update" "arguments" (list "transact" "annals-test" "/facts/update.edn")) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
data:
  write.edn: |
    [{:db/ident :check/name :db/valueType :db.type/string
      :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
     {:db/ident :check/note :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]
    [{:check/name "helm test"}]
  # Fails unless the entity written above exists.
  update.edn: |
    [[:db/add [:check/name "helm test"] :check/note "found"]]
---
apiVersion: v1
kind: Pod
metadata:
  {{- $pod := include "annals.podMetadata" (merge (dict "podAnnotations" $hook) $me) | fromYaml }}
  {{- include "annals.metadata" (merge $pod $me) | nindent 2 }}
spec:
  {{- include "annals.pod" $me | nindent 2 }}
  {{- include "annals.steps" (dict "root" . "component" $me.component "steps" $steps "mounts" $mounts) | nindent 2 }}
  volumes:
    {{- include "annals.volumes" (dict "root" . "identity" "admin") | nindent 4 }}
    - name: facts
      configMap:
        name: {{ include "annals.fullname" . }}-test
