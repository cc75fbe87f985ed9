;; Durable commits to Datalevin, for the standalone suite (src/standalone.rs). Prints lines of figures.
;; usage: clojure.main commits.clj DIRECTORY
(ns commits
  (:require [clojure.string :as str] [datalevin.core :as d]))

(def batches 5)
(def batch-ms 1000)
;; Longer than for the other systems, because of the just-in-time compiler.
(def warm-up-ms 4000)

(def schema
  {:item/id {:db/valueType :db.type/long :db/unique :db.unique/identity} :item/text {:db/valueType :db.type/string}})

(def wal {:wal? true :wal-durability-profile :strict})

;; Every variant waits until its transaction is durable. `transact` combines concurrent transactions into one.
(def variants
  [["datalevin" {} d/transact!]
   ["datalevin-wal" wal d/transact!]
   ["datalevin-combined" {} d/transact]
   ["datalevin-wal-combined" wal d/transact]])

(defn measure [system row threads options transact]
  (let [connection (d/create-conn (str (first *command-line-args*) "/" (random-uuid)) schema options)
        ids (atom -1) acknowledged (atom 0) running (atom true)
        commit #(let [id (swap! ids inc)] (transact connection [{:item/id id :item/text (str "item " id)}]))
        writers (vec (repeatedly threads #(future (while @running (commit) (swap! acknowledged inc)))))
        rate #(let [started (System/nanoTime) before @acknowledged]
                (Thread/sleep (long batch-ms))
                (/ (- @acknowledged before) (/ (- (System/nanoTime) started) 1e9)))
        _ (Thread/sleep (long warm-up-ms))
        rates (sort (repeatedly batches rate))]
    (reset! running false)
    (run! deref writers)
    (assert (= @acknowledged (count (d/datoms (d/db connection) :ave :item/text))))
    (d/close connection)
    (println (str/join "\t" ["standalone" row system (nth rates (quot batches 2)) (first rates) "commits/s"]))))

(doseq [[system options transact] variants [row threads] [["one at a time" 1] ["16 threads" 16]]]
  (measure system row threads options transact))

(shutdown-agents)
(System/exit 0)
