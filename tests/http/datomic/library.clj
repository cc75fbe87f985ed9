;; Tests of the whole of Datomic's client API, with its own library.
;;
;;     library.clj ENDPOINT KEY SECRET CA-FILE DATABASE OTHER-DATABASE     both databases are empty
;;     library.clj local                                                   checks the tests against Datomic Local
;;
;; The tests marked :remote concern chunks, credentials, or behavior in which Datomic Local differs from a peer server.
(ns library
  (:require [clojure.core.async :as a]
            [clojure.test :as test :refer [are deftest is]]
            [datomic.client.api :as d]
            [datomic.client.api.async :as async]
            [datomic.client.impl.shared :as shared]))

(def local? (= ["local"] *command-line-args*))

(def config
  (let [[endpoint access-key secret ca] *command-line-args*]
    (if local?
      {:server-type :datomic-local :system "test" :storage-dir :mem}
      {:server-type :peer-server :endpoint endpoint :access-key access-key :secret secret :trust-certs [(slurp ca)]})))

(def client (d/client config))
(def names (if local? ["main" "other"] (take-last 2 *command-line-args*)))

(defn connect [db-name]
  (when local? (d/create-database client {:db-name db-name}))
  (d/connect client {:db-name db-name}))

(def conn (connect (first names)))
(def other (connect (second names)))

(defn transact [conn data] (d/transact conn {:tx-data data}))
(defn rows [query & args] (set (apply d/q query args)))
(defn chunks [channel] (a/<!! (a/into [] channel)))
(defn fields [datom] (mapv #(nth datom %) (range 5)))

(defmacro anomaly [& body]
  `(try ~@body nil (catch clojure.lang.ExceptionInfo e# (ex-data e#))))

(defn category [data] (some-> data :cognitect.anomalies/category name keyword))

(defn attribute [ident type & {:as more}]
  (merge {:db/ident ident :db/valueType (keyword "db.type" (name type)) :db/cardinality :db.cardinality/one} more))

(def samples
  {:string "~é😀" :keyword :a.b/c :symbol 'x/y :boolean false :long Long/MIN_VALUE :bigint 12345678901234567890123N
   :bigdec 1.50M :double 2.0 :float (float 1.1) :instant #inst "1969-07-20T20:17:40.001Z"
   :uuid #uuid "ffffffff-0000-4000-8000-000000000001"})

(def schema
  (concat [(attribute :stop/code :string :db/unique :db.unique/identity)
           (attribute :stop/zone :long)
           (attribute :stop/next :ref :db/cardinality :db.cardinality/many)
           (attribute :stop/labels :string :db/cardinality :db.cardinality/many)
           (attribute :stop/place :tuple :db/tupleTypes [:db.type/long :db.type/string])
           (attribute :stop/zone+code :tuple :db/tupleAttrs [:stop/zone :stop/code] :db/unique :db.unique/identity)
           (attribute :trip/number :long :db/unique :db.unique/identity)
           (attribute :value/uri :uri)]
          (for [type (keys samples)] (attribute (keyword "value" (name type)) type))))

(def trip-count 3210)

(transact conn schema)
(transact other schema)
(transact other [{:stop/code "b" :stop/zone 9}])
(def stops (transact conn [{:db/id "a" :stop/code "a" :stop/zone 1 :stop/next ["b"] :stop/labels (map str [1 2 3])}
                           {:db/id "b" :stop/code "b" :stop/zone 1 :stop/next #{"c"} :stop/place [7 nil]}
                           (list :db/add "c" :stop/code "c")
                           (cons :db/add ["c" :stop/zone 2])]))
(def db (:db-after (transact conn (map #(hash-map :trip/number %) (range trip-count)))))
(def ids (:tempids stops))
(def trips '[:find ?n :where [_ :trip/number ?n]])
(def zone-of '[:find ?zone :in $ ?code :where [?s :stop/code ?code] [?s :stop/zone ?zone]])

(deftest values-round-trip
  (let [entity (update-keys samples #(keyword "value" (name %)))
        uri (java.net.URI. "https://example.com/?a=b")]
    (doseq [apply-data [#(d/with (d/with-db conn) {:tx-data %}) #(transact conn %)]
            :let [{:keys [db-after tempids tx-data]} (apply-data [(assoc entity :db/id "v" :value/uri uri)])
                  id (tempids "v")]]
      (is (= entity (d/pull db-after (vec (keys entity)) id)))
      (is (= (str uri) (str (:value/uri (d/pull db-after [:value/uri] id)))))
      (is (every? (set (map :v tx-data)) (remove false? (vals (dissoc samples :float)))))
      (doseq [[attribute value] entity]
        (is (= [value] (map :v (d/datoms db-after {:index :eavt :components [id attribute]}))))
        (is (contains? (rows [:find '?e :in '$ '?v :where ['?e attribute '?v]] db-after value) [id]) attribute)))))

(deftest query-forms
  (are [expected query args] (= expected (apply rows query args))
    #{[1]} zone-of [db "b"]
    #{[1 9]} '[:find ?x ?y :in ?c $a $b :where [$a ?s :stop/code ?c] [$a ?s :stop/zone ?x] [$b _ :stop/zone ?y]]
    ["b" db (d/db other)]
    #{["a" :x]} '[:find ?c ?v :in $ $rows :where [$rows ?c ?v] [_ :stop/code ?c]] [db [["a" :x] ["z" :y]]]
    #{["c"]} '[:find ?c :in $ [?z ...] :where [?s :stop/zone ?z] [?s :stop/code ?c]] [db #{2 3}]
    #{["c"]} '[:find ?c :in $ [?z ...] :where [?s :stop/zone ?z] [?s :stop/code ?c]] [db (range 2 5)]
    #{[3]} '[:find ?sum :in $ [?a ?b] :where [(+ ?a ?b) ?sum]] [db [1 2]]
    #{[5]} '[:find ?v :in $ ?m :where [(get ?m [1 2]) ?v]] [db {[1 2] 5}]
    #{["b"] ["c"]} '[:find ?c :in $ % ?from :where (reach ?from ?s) [?s :stop/code ?c]]
    [db '[[(reach ?a ?b) [?a :stop/next ?b]] [(reach ?a ?b) [?a :stop/next ?x] (reach ?x ?b)]] [:stop/code "a"]]
    #{[1] [2]} '[:find ?z :in $ % :where (zone ?z)] [db "[[(zone ?z) [_ :stop/zone ?z]]]"]
    #{[{:stop/code "c"}]} '[:find (pull ?s p) :in $ p :where [?s :stop/zone 2]] [db [:stop/code]]
    #{[{:stop/code "c"}]} '[:find (pull ?s p) :in $ p :where [?s :stop/zone 2]] [db "[:stop/code]"]
    #{[nil]} '[:find (pull ?s [:trip/number]) :where [?s :stop/zone 2]] [db]
    #{[2]} '[:find ?m :where [(q '[:find (max ?z) :where [_ :stop/zone ?z]] $) [[?m]]]] [db]
    #{["b" [7 nil]]} '{:find [?c ?p] :where [[?s :stop/place ?p] [?s :stop/code ?c]] :timeout [60000]} [db]
    #{[(ids "c")]} (concat '[:find ?s :where] [['?s :stop/zone+code [2 "c"]]]) [db])
  (are [expected section] (= [expected] (map #(into {} %) (d/q [:find '?c section 'code :where '[?s :stop/zone 2] '[?s :stop/code ?c]] db)))
    {:code "c"} :keys
    {"code" "c"} :strs
    {'code "c"} :syms))

(deftest long-results
  (is (= (range trip-count) (sort (map first (d/q trips db)))))
  (is (= [trip-count 0] [(count (d/qseq trips db)) (count (d/qseq zone-of db "none"))]))
  (is (= 1200 (count (d/qseq {:query trips :args [db] :offset 2010 :limit 2000}))))
  (is (= (range trip-count)
         (sort (map (comp :trip/number :trip) (d/qseq '[:find (pull ?t [:trip/number]) :keys trip :where [?t :trip/number]] db)))))
  (is (= trip-count (count (d/q '[:find ?t :in $ [?n ...] :where [?t :trip/number ?n]] db (range 50000)))))
  (is (= (range 5 3005) (map :v (d/index-range db {:attrid :trip/number :start 5 :end 3005 :limit -1}))))
  (is (= (range 3000 -1 -1)
         (map :trip/number (d/index-pull db {:index :avet :selector [:trip/number] :start [:trip/number 3000] :reverse true :limit -1})))))

(deftest pulls
  (are [expected selector eid] (= expected (d/pull db selector eid))
    {:stop/code "a" :stop/next [{:stop/code "b" :stop/next [{:stop/code "c"}]}]} '[:stop/code {:stop/next ...}] (ids "a")
    {:stop/_next [{:db/id (ids "a")}]} [:stop/_next] [:stop/code "b"]
    {:stop/labels ["1"] :z "1" :trip/number 0} '[(:stop/labels :limit 1) (:stop/zone :as :z :xform str) (:trip/number :default 0)] (ids "a")
    {:stop/zone 2} "[:stop/zone]" [:stop/zone+code [2 "c"]]
    {:db/ident :stop/zone} [:db/ident] :stop/zone
    {:db/id nil} '[*] [:stop/code "none"])
  (is (empty? (d/pull db {:selector [:stop/zone] :eid [:stop/code "none"] :timeout 60000}))))

(deftest indexes
  (let [id #(:db/id (d/pull db [:db/id] %))]
    (are [expected index components] (= expected (map (juxt :e :a :v) (d/datoms db {:index index :components components})))
      [[(ids "c") (id :stop/zone) 2]] :aevt [(id :stop/zone) (ids "c")]
      [[(ids "b") (id :stop/code) "b"]] :avet [:stop/code "b"]
      [[(ids "a") (id :stop/next) (ids "b")]] :vaet [(ids "b")]
      [[(ids "a") (id :stop/labels) "2"]] :eavt [[:stop/code "a"] :stop/labels "2"]
      [] :eavt [[:stop/code "none"]]))
  (is (= 3 (count (seq (d/datoms db {:index :avet :components [:stop/code nil]})))))
  (is (= 7 (count (seq (d/datoms db {:index :eavt :limit 7})))))
  (is (= ["b" "c"] (map :stop/code (d/index-pull db {:index :aevt :selector [:stop/code] :start [:stop/next]}))))
  (is (nil? (seq (d/index-pull db {:index :avet :selector [:stop/code] :start [:stop/code "z"]}))))
  (is (= {:count trip-count} (get-in (d/db-stats db) [:attrs :trip/number]))))

(deftest time-travel
  (let [;; The pauses give each transaction its own instant.
        [one two] (mapv #(do (Thread/sleep 5) (transact other [{:stop/code "t" :stop/zone %}])) [1 2])
        [t instant] [(:t (:db-after one)) (:v (first (:tx-data one)))]
        now (d/db other)]
    (is (= #{[1]} (rows zone-of (d/as-of now t) "t") (rows zone-of (d/as-of now instant) "t") (rows zone-of (:db-before two) "t")))
    (is (= {:stop/zone 1} (d/pull (d/as-of now t) [:stop/zone] [:stop/code "t"])))
    (is (= [2] (map :v (d/datoms (d/since now instant) {:index :aevt :components [:stop/zone]}))))
    (is (= #{[1 false] [2 true]} (rows '[:find ?z ?added :where [_ :stop/zone ?z _ ?added]] (d/history (d/since now t)))))
    (is (= #{[2]} (rows zone-of (d/sync (d/connect client {:db-name (second names)}) (:t now)) "t")))
    (is (= (map #(set (map fields (:tx-data %))) [one two])
           (map #(set (map fields (:data %))) (d/tx-range other {:start instant :limit 2}))))
    (is (= [(:t (:db-after two))] (map :t (d/tx-range other {:start t :offset 1 :limit 1}))))))

(deftest speculation
  (let [with #(:db-after (d/with %1 {:tx-data %2}))
        base (with (d/with-db conn) [(attribute :stop/open :boolean)])
        chain (reductions #(with %1 [{:stop/code "a" :stop/zone %2 :stop/open (odd? %2)}]) base (range 10 20))
        many (with base (for [n (range 1 1501)] {:trip/number (- n)}))]
    (is (= (map #(hash-set [%]) (cons 1 (range 10 20))) (map #(rows zone-of % "a") chain)))
    (is (= [true] (map :v (d/datoms (last chain) {:index :aevt :components [:stop/open]}))))
    (is (= #{[10 19]} (rows '[:find ?x ?y :in $a $b ?s :where [$a ?s :stop/zone ?x] [$b ?s :stop/zone ?y]]
                            (second chain) (last chain) (ids "a"))))
    (is (= (+ trip-count 1500) (count (d/q trips many))))
    (is (= (range -1500 0) (map :v (d/index-range many {:attrid :trip/number :end 0 :limit -1}))))
    (is (= #{[1]} (rows zone-of (d/db conn) "a")))))

(deftest errors
  (are [expected data] (= expected ((juxt category :db/error) (anomaly (transact conn data))))
    [:incorrect :db.error/not-an-entity] [[:db/add [:stop/code "none"] :stop/zone 1]]
    [:incorrect :db.error/nil-value] [{:stop/zone nil}]
    [:incorrect :db.error/datoms-conflict] [[:db/add (ids "a") :stop/zone 5] [:db/add (ids "a") :stop/zone 6]]
    [:incorrect :db.error/tempid-not-an-entity] [{:stop/code "a" :stop/next "nobody"}]
    [:incorrect :db.error/lookup-ref-attr-not-unique] [[:db/add [:stop/zone 1] :stop/zone 2]]
    [:incorrect :db.error/not-a-data-function] [[:no/function 1]]
    [:incorrect :db.error/not-transaction-data] [nil]
    [:incorrect :db.error/wrong-type-for-attribute] [{:value/double 1}]
    [:conflict :db.error/unique-conflict] [[:db/add (ids "a") :stop/code "b"]])
  (is (= {:e [:stop/code "a"] :a :stop/zone :v-old 8 :v 1 :datomic/cancelled true :db/error :db.error/cas-failed}
         (select-keys (anomaly (transact conn [[:db/cas [:stop/code "a"] :stop/zone 8 9]]))
                      [:e :a :v-old :v :datomic/cancelled :db/error])))
  (are [expected query] (= [:incorrect expected] ((juxt category :db/error) (anomaly (d/q query db))))
    :db.error/not-an-entity '[:find ?v :where [_ :no/attribute ?v]]
    :db.error/too-few-inputs zone-of
    :db.error/insufficient-binding '[:find ?n :where [(> ?n 1)]])
  (is (= :no/attribute (:entity (anomaly (transact conn [{:no/attribute 1}])))))
  (is (= :incorrect (category (anomaly (d/q '[:find [?z ...] :where [_ :stop/zone ?z]] db))))))

(deftest ^:remote asynchronous
  (let [client (async/client config)
        conn (a/<!! (async/connect client {:db-name (first names)}))
        sizes #(map count (chunks %))]
    (is (every? (set (a/<!! (async/list-databases client {}))) names))
    (is (= [1000] (sizes (async/q {:query trips :args [db]}))))
    (is (= [1500 1500 210] (sizes (async/qseq {:query trips :args [db] :chunk 1500 :limit -1}))))
    (is (= [0] (sizes (async/q {:query zone-of :args [db "none"]}))))
    (is (= [3 3 1] (sizes (async/index-range db {:attrid :trip/number :chunk 3 :limit 7}))))
    (is (= [2 1] (sizes (async/index-pull db {:index :avet :selector '[*] :start [:stop/code] :chunk 2}))))
    (is (= [[1 2] [3]] (map #(map :t %) (chunks (async/tx-range conn {:chunk 2 :limit 3})))))
    (is (= {:stop/zone 2} (a/<!! (async/pull db {:selector [:stop/zone] :eid (ids "c")}))))
    (is (< trip-count (:datoms (a/<!! (async/db-stats db)))))
    (is (= 1 (count (:tx-data (a/<!! (async/with (a/<!! (async/with-db conn)) {:tx-data []}))))))
    (is (= (:t (:db-after (a/<!! (async/transact conn {:tx-data []})))) (:t (async/db conn))))
    (is (= [:incorrect] (map category (chunks (async/q {:query '[:find ?x] :args [db]})))))))

(deftest ^:remote beyond-datomic-local
  (is (= ["c" "b" "a"] (map :c (d/q '[:find ?c :keys c :where [_ :stop/code ?c] :order-by ?c :desc] db))))
  (is (= #{[1]} (rows zone-of (d/as-of db 1000000) "a")))
  (let [{:keys [db-after]} (d/with (d/with-db conn) {:tx-data [(attribute :value/bytes :bytes)]})
        {:keys [db-after tempids]} (d/with db-after {:tx-data [{:db/id "b" :value/bytes (byte-array [0 -1])}]})]
    (is (= [0 -1] (vec (:value/bytes (d/pull db-after [:value/bytes] (tempids "b")))))))
  (let [stale (d/connect client {:db-name (second names)})
        t (:t (:db-after (transact other [])))]
    (is (= [t] (map :t (d/tx-range stale {:start t}))) "the log includes what the connection has not seen")))

(deftest ^:remote every-status-reports-the-servers-anomaly
  (let [create #(a/<!! (shared/-async-op (async/client config) nil :datomic.catalog/create-db {} {:db-name %}))
        links (for [n (range 2000)] {:db/id (str n) :stop/code (str n) :stop/next (str (mod (inc n) 2000))})
        chain (:db-after (d/with (d/with-db conn) {:tx-data links}))
        endless '[:find (count ?a) :with ?b ?c :where [_ :trip/number ?a] [_ :trip/number ?b] [_ :trip/number ?c]
                  [(+ ?a ?b ?c) ?sum] [(odd? ?sum)] :timeout 20]]
    (are [expected words data] (let [found data]
                                 (and (= expected (category found)) (re-find words (:cognitect.anomalies/message found))))
      :incorrect #"^:db.error/invalid-view " (anomaly (d/pull (d/history db) '[*] (ids "a")))
      :forbidden #"^:db.error/unauthenticated " (anomaly (d/list-databases (d/client (assoc config :secret "wrong")) {}))
      :forbidden #"^:db.error/xform-not-allowed " (anomaly (d/pull db '[(:stop/zone :xform my/function)] (ids "a")))
      :incorrect #"^:db.error/message-too-large " (anomaly (transact conn [{:db/doc (.repeat "x" 17000000)}]))
      :busy #"^:db.error/pull-too-deep " (anomaly (d/pull chain '[{:stop/next ...}] [:stop/code "0"]))
      ;; The client retries after three seconds, and reports the last anomaly at its own timeout.
      :interrupted #"^:db.error/deadline-exceeded " (anomaly (d/q {:query endless :args [db] :timeout 5000}))
      :not-found #"^:db.error/db-not-found .*absent" (anomaly (d/connect client {:db-name "absent"}))
      :conflict #"^:db.error/cas-failed " (anomaly (transact conn [[:db/cas (ids "a") :stop/zone 8 9]]))
      :unsupported #"create-db is not supported" (create "new"))))

(let [tests (filter #(and (:test (meta %)) (not (and local? (:remote (meta %))))) (vals (ns-publics 'library)))
      counts (binding [test/*report-counters* (ref test/*initial-report-counters*) *print-length* 12]
               (test/test-vars (sort-by (comp :line meta) tests))
               @test/*report-counters*)]
  (println (:pass counts) "passed," (+ (:fail counts) (:error counts)) "failed")
  (System/exit (if (test/successful? counts) 0 1)))
