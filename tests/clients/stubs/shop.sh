annals db create shop
annals transact shop <<'END'
[{:db/ident :user/email  :db/valueType :db.type/string  :db/cardinality :db.cardinality/one
  :db/unique :db.unique/identity}
 {:db/ident :user/name   :db/valueType :db.type/string  :db/cardinality :db.cardinality/one}
 {:db/ident :user/admin? :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}]
END
