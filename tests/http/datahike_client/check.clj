;; Runs datahike_cases.edn and the migration of docs/from-datahike.md: check.clj URL TOKEN CASES MANUAL
;;
;; Datahike is not on Maven Central, so this is a stand-in for its client. It uses the same libraries for HTTP, transit
;; and EDN, knows the same tags, and likewise takes the server and the token from the arguments of each call.
(ns check
  (:require [clojure.edn :as edn]
            [clojure.string :as string]
            [cognitect.transit :as transit])
  (:import [java.io ByteArrayInputStream ByteArrayOutputStream Writer]
           [java.net URI]
           [java.net.http HttpClient HttpRequest HttpRequest$BodyPublishers HttpResponse$BodyHandlers]))

;; A tagged value is a record with its tag in the metadata.
(defrecord Remote [])
(def ^:dynamic *peer* nil)

(defn reader [tag]
  (fn [value]
    (with-meta (map->Remote (case tag
                              "datahike/Datom" (zipmap [:e :a :v :tx :added] value)
                              "datahike/Connection" {:store-id value :remote-peer *peer*}
                              (assoc value :remote-peer *peer*)))
      {:tag tag})))

(defn representation [remote]
  (case (:tag (meta remote))
    "datahike/Datom" ((juxt :e :a :v :tx :added) remote)
    "datahike/Connection" (:store-id remote)
    (dissoc (into {} remote) :remote-peer)))

(defmethod print-method Remote [remote ^Writer out]
  (.write out (str "#" (:tag (meta remote)) (pr-str (representation remote)))))

(def tags (map #(str "datahike/" %) ["Connection" "DB" "HistoricalDB" "AsOfDB" "SinceDB" "Datom"]))

(defn encode [format value]
  (if (= format :edn)
    (.getBytes (binding [*print-namespace-maps* true] (pr-str value)) "UTF-8")
    (let [out (ByteArrayOutputStream.)
          handler (transit/write-handler (comp :tag meta) (fn [remote] (representation remote)))]
      (transit/write (transit/writer out :json {:handlers {Remote handler}}) value)
      (.toByteArray out))))

(defn decode [format ^bytes body]
  (if (= format :edn)
    (let [readers (into {} (for [tag (cons "datahike.db.TxReport" tags)] [(symbol tag) (reader tag)]))]
      (edn/read-string {:readers readers} (String. body "UTF-8")))
    (let [handlers (into {} (for [tag (list* "datahike/TxReport" "datahike/Entity" tags)]
                              [tag (transit/read-handler (reader tag))]))]
      (transit/read (transit/reader (ByteArrayInputStream. body) :json {:handlers handlers})))))

(def http (HttpClient/newHttpClient))
(def posted #{"create-database" "delete-database" "database-exists" "connect" "release" "db" "transact"})

(defn call [function & arguments]
  (binding [*peer* (or (some :remote-peer arguments) *peer*)]
    (let [{:keys [url token format]} *peer*
          media-type (if (= format :edn) "application/edn" "application/transit+json")
          query (when-not (posted function) (str "?args-id=" (random-uuid)))
          request (-> (HttpRequest/newBuilder (URI. (str url "/" function query)))
                      (.method (if query "GET" "POST") (HttpRequest$BodyPublishers/ofByteArray (encode format (vec arguments))))
                      (.header "content-type" media-type)
                      (.header "accept" media-type)
                      (.header "authorization" (str "token " token)))
          response (.send http (.build request) (HttpResponse$BodyHandlers/ofByteArray))
          body (decode format (.body response))]
      (if (= 200 (.statusCode response))
        body
        (throw (ex-info (str function ": " (:msg body)) (assoc (:ex-data body) :status (.statusCode response))))))))

(defn check [form found expected]
  (when-not (= found expected)
    (throw (AssertionError. (str (pr-str form) " is " (pr-str found) ", not " (pr-str expected))))))

(defn evaluate [names form]
  (let [value #(evaluate names %)
        [operator a b c] (when (seq? form) form)]
    (cond
      (= form 'current) (call "db" (@names 'conn))
      (= form 'new-id) (random-uuid)
      (symbol? form) (get @names form form)
      (vector? form) (mapv value form)
      (map? form) (update-vals form value)
      (not (symbol? operator)) form
      (= "d" (namespace operator)) (apply call (string/replace (name operator) "?" "") (map value (rest form)))
      :else (case operator
              def (swap! names assoc a (value b))
              is (check a (value a) (value b))
              fails (check c (try (value c) (catch clojure.lang.ExceptionInfo e ((juxt :status :code) (ex-data e)))) [a b])
              only-in (when (some #{(:format *peer*)} a) (run! value (drop 2 form)))
              at (get-in (value a) (drop 2 form))
              size (count (value a))
              facts (->> (value a) (remove #(= :db/txInstant (:a %))) (mapv (juxt :e :a :v)))
              form))))

(defn create
  "Returns the configuration and the connection, using nothing but the first to get the second."
  [peer options]
  (let [config (call "create-database" (assoc options :store {:backend :memory :id (random-uuid)} :remote-peer peer))]
    {'config config 'conn (call "connect" config)}))

(defn migrate
  "Runs the function of the manual, and compares the facts of the copy with those of the original."
  [peer manual]
  (doseq [alias-name '[d remote]]
    (doseq [function '[schema datoms transact]]
      (intern (create-ns alias-name) function (partial call (name function)))))
  (let [copy! (load-string (second (re-find #"(?s)```clojure\n(\(defn copy!.*?)```" manual)))
        one {:db/cardinality :db.cardinality/one}
        data [(assoc one :db/ident :name :db/valueType :db.type/string :db/unique :db.unique/identity)
              (assoc one :db/ident :age :db/valueType :db.type/long)
              (assoc one :db/ident :both :db/valueType :db.type/tuple :db/tupleAttrs [:name :age])
              {:db/ident :refs :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
              {:db/id 7 :db/ident :color/red}
              {:db/id 8 :name "Ann" :age 34 :refs [7 9]}
              {:db/id 9 :name "Bob"}]
        old (call "db" ('conn (create peer {:initial-tx data})))
        conn ('conn (create peer {}))
        entities #(call "pull-many" % '[*] [7 8 9])]
    (dotimes [_ 2] (copy! old conn))
    (check 'copy! (entities (call "db" conn)) (entities old))))

(let [[url token cases-file manual-file] *command-line-args*
      cases (edn/read-string (slurp cases-file :encoding "UTF-8"))
      peers (for [format [:transit :edn]] {:backend :datahike-server :url url :token token :format format})]
  (doseq [peer peers, {:keys [config steps]} cases]
    (let [names (atom (create peer config))]
      (binding [*peer* peer] (evaluate names steps))))
  (migrate (first peers) (slurp manual-file :encoding "UTF-8"))
  (println (* (count peers) (count cases)) "cases and the migration passed"))
