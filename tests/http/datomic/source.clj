;; Fills a Datomic Local database for the migration test, or compares it with its copy.
;;
;;     source.clj fill SOURCE.edn
;;     source.clj compare SOURCE.edn TARGET.edn IDS.csv
(ns source
  (:require [clojure.data :as data]
            [clojure.edn :as edn]
            [clojure.string :as string]
            [datomic.client.api :as d]))

(defn attribute [ident type & {:as more}]
  (merge {:db/ident ident :db/valueType (keyword "db.type" (name type)) :db/cardinality :db.cardinality/one} more))

(def transactions
  [[(attribute :ship/name :string :db/unique :db.unique/identity)
    (attribute :ship/tons :long)
    (attribute :ship/draught :float)
    (attribute :ship/site :uri)
    (attribute :ship/kind :ref)
    (attribute :ship/boats :ref :db/cardinality :db.cardinality/many :db/isComponent true)
    (attribute :ship/escort :tuple :db/tupleTypes [:db.type/ref :db.type/long])
    (attribute :ship/kind+tons :tuple :db/tupleAttrs [:ship/kind :ship/tons])
    (attribute :ship/amends :ref)
    {:db/ident :kind/ferry}
    {:db/id "datomic.tx" :db/txInstant #inst "2019-05-01"}]
   [{:db/id "tern" :ship/name "Tern" :ship/tons 900 :ship/kind :kind/ferry :ship/draught (float 3.1)
     :ship/site (java.net.URI. "https://example.com/tern") :ship/boats [{:ship/tons 1} {:ship/tons 2}]}
    {:ship/name "Auk" :ship/tons 40 :ship/escort ["tern" 5]}
    {:db/id "datomic.tx" :db/txInstant #inst "2020-06-01" :db/doc "launched"}]
   [{:ship/name "Auk" :ship/tons 45 :ship/kind :kind/ferry}]
   [{:db/id :ship/tons :db/ident :ship/tonnage}]
   [[:db/retractEntity [:ship/name "Tern"]]]
   [{:ship/name "Tern" :ship/tonnage 1000}]])

(defn open [file]
  (let [config (edn/read-string {:readers {'file slurp}} (slurp file))]
    [(d/client (dissoc config :db-name)) (select-keys config [:db-name])]))

(defn history
  "Every event of the ships, with its instant. `id` translates entity ids."
  [conn id]
  (set (for [[e a v added instant]
             (d/q '[:find ?e ?a ?v ?added ?instant
                    :where [?a :db/ident ?ident] [(namespace ?ident) ?namespace] [(= ?namespace "ship")]
                    [?e ?a ?v ?tx ?added] [?tx :db/txInstant ?instant]]
                  (d/history (d/db conn)))
             :let [plain #(cond (int? %) (id % %) (float? %) (double %) (string? %) % :else (str %))]]
         [(id e e) (id a a) (if (vector? v) (mapv plain v) (plain v)) added instant])))

(let [[command source target ids] *command-line-args*
      [client name] (open source)]
  (case command
    "fill" (let [conn (do (d/create-database client name) (d/connect client name))
                 reports (mapv #(d/transact conn {:tx-data %}) transactions)]
             (d/transact conn {:tx-data [[:db/add "datomic.tx" :ship/amends (:tx (first (:tx-data (second reports))))]]}))
    "compare" (let [id (into {} (for [line (rest (string/split-lines (slurp ids)))]
                                  (mapv parse-long (string/split line #","))))
                    copy (apply d/connect (open target))
                    [missing extra same] (data/diff (history (d/connect client name) id) (history copy {}))]
                (prn {:missing missing :extra extra :same (count same)
                      :by-value (mapv :v (d/index-range (d/db copy) {:attrid :ship/tonnage}))})))
  (System/exit 0))
