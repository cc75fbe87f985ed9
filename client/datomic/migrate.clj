;; Copies a Datomic database, with its history, into an empty Annals database. See docs/from-datomic.md.
;;
;;     java -cp CLASSPATH clojure.main migrate.clj SOURCE.edn TARGET.edn IDS.csv
;;
;; Each EDN file has the argument of `datomic.client.api/client`, plus :db-name. `#file "path"` reads a file as a
;; string.
(ns migrate
  (:require [clojure.edn :as edn]
            [clojure.java.io :as io]
            [datomic.client.api :as d]))

(def omitted
  "Attributes that Annals maintains itself, that name JVM code, or that have already taken effect."
  #{:db.install/attribute :db.install/partition :db.install/function :db.alter/attribute :db/txUUID :db/system-tx
    :db/fn :db/lang :db/code :db.attr/preds :db.entity/preds
    :db/excise :db.excise/attrs :db.excise/before :db.excise/beforeT})

(defn built-in? [ident]
  (some->> (namespace ident) (re-matches #"db|db\..*|fressian")))

(defn idents [db]
  (into {} (d/q '[:find ?e ?ident :where [?e :db/ident ?ident]] db)))

(defn attributes
  "For each attribute id: its ident, whether to copy it, and which of its values are entity ids."
  [db]
  (let [pattern [:db/id :db/ident {:db/valueType [:db/ident]} :db/tupleAttrs :db/tupleType :db/tupleTypes]]
    (into {} (for [[found] (d/q '[:find (pull ?a pattern) :in $ pattern :where [?a :db/valueType]] db pattern)]
               [(:db/id found) {:ident (:db/ident found)
                                :copy? (not (or (omitted (:db/ident found)) (:db/tupleAttrs found)))
                                :ref? (= :db.type/ref (-> found :db/valueType :db/ident))
                                :slots (or (:db/tupleTypes found) (some-> (:db/tupleType found) repeat))}]))))

(defn tx-data
  "The forms that repeat a transaction. `ids` maps the entities that were copied earlier to their new ids."
  [{:keys [attributes built-ins index-all?]} ids datoms]
  (let [tx (:tx (first datoms))
        entity #(cond (= % tx) "datomic.tx" (built-ins %) (built-ins %) :else (ids % (str %)))
        slot (fn [type v] (if (and v (= type :db.type/ref)) (entity v) v))]
    (for [[e a v _ added] datoms
          :let [{:keys [ident copy? ref? slots]} (attributes a)]
          :when (and copy? (not (built-ins e)))
          form [[(if added :db/add :db/retract) (entity e) (entity a)
                 (cond ref? (entity v) slots (mapv slot slots v) :else v)]
                (when (and index-all? (= ident :db/valueType))
                  [:db/add (entity e) :db/index true])]
          :when form]
      form)))

(defn bootstrap?
  "Whether a transaction created the database. It has only built-in entities, and no instant after the start of 1970."
  [{:keys [attributes built-ins]} datoms]
  (every? (fn [[e a v]] (if (= :db/txInstant (:ident (attributes a))) (zero? (inst-ms v)) (built-ins e)))
          datoms))

(defn migrate
  "Replays the log of `source` into `target`. Returns the new id of each entity."
  [source target]
  (when (seq (d/tx-range target {:limit 1}))
    (throw (ex-info "the target database is not empty" {})))
  (let [db (d/db source)
        built-ins (into {} (filter (comp built-in? val)) (idents db))
        ;; Datomic Local and Cloud have no :db/index, because they index every attribute by value.
        schema {:attributes (attributes db) :built-ins built-ins :index-all? (not-any? #{:db/index} (vals built-ins))}
        replay (fn [ids {:keys [t data]}]
                 (let [report (try (d/transact target {:tx-data (tx-data schema ids data) :timeout 600000})
                                   (catch Exception cause
                                     (throw (ex-info (str "cannot replay the transaction at t " t) {:t t} cause))))]
                   (into ids (for [[tempid id] (:tempids report)]
                               [(if (= tempid "datomic.tx") (:tx (first data)) (Long/parseLong tempid)) id]))))]
    (transduce (remove #(bootstrap? schema (:data %))) (completing replay) {} (d/tx-range source {:limit -1}))))

(defn connect [file]
  (let [{:keys [db-name] :as config} (edn/read-string {:readers {'file slurp}} (slurp file))]
    (d/connect (d/client (dissoc config :db-name)) {:db-name db-name})))

(let [[source target ids-file] *command-line-args*]
  (when-not ids-file
    (binding [*out* *err*] (println "usage: migrate.clj SOURCE.edn TARGET.edn IDS.csv"))
    (System/exit 2))
  (with-open [out (io/writer ids-file)]
    (let [conn (connect target)
          ids (migrate (connect source) conn)]
      (.write out "datomic,annals\n")
      (doseq [[old new] (sort ids)] (.write out (str old "," new "\n")))
      (println "copied" (:t (d/db conn)) "transactions and" (count ids) "entities")))
  (System/exit 0))
