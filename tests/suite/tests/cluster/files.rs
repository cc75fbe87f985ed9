//! `annals import` and `annals export` with files as users and spreadsheets save them.

mod tables;
mod vectors;

use annals_suite::harness::{Folder, assert_exit, errors, ok};

/// An attribute of every type, one with many values, references by identity, by ident and to what has neither.
const THINGS: &str = r#"
[{:db/ident :thing/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :thing/notes :db/valueType :db.type/string :db/cardinality :db.cardinality/many :db/doc "what was said"}
 {:db/ident :thing/kind :db/valueType :db.type/keyword :db/cardinality :db.cardinality/many}
 {:db/ident :thing/symbol :db/valueType :db.type/symbol :db/cardinality :db.cardinality/one}
 {:db/ident :thing/new :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}
 {:db/ident :thing/count :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :thing/atoms :db/valueType :db.type/bigint :db/cardinality :db.cardinality/one}
 {:db/ident :thing/weight :db/valueType :db.type/double :db/cardinality :db.cardinality/one}
 {:db/ident :thing/share :db/valueType :db.type/float :db/cardinality :db.cardinality/one}
 {:db/ident :thing/price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
 {:db/ident :thing/made :db/valueType :db.type/instant :db/cardinality :db.cardinality/one}
 {:db/ident :thing/id :db/valueType :db.type/uuid :db/cardinality :db.cardinality/one}
 {:db/ident :thing/page :db/valueType :db.type/uri :db/cardinality :db.cardinality/one}
 {:db/ident :thing/photo :db/valueType :db.type/bytes :db/cardinality :db.cardinality/one}
 {:db/ident :thing/place :db/valueType :db.type/tuple :db/tupleTypes [:db.type/long :db.type/string] :db/cardinality :db.cardinality/one}
 {:db/ident :thing/colour :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :thing/likes :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :part/label :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :thing/parts :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}]
[{:db/ident :colour/red}]
[{:db/id "a" :thing/name "lamp" :thing/notes ["" "=1+1" " edges " "\"Heroes\"" "a,\"b\"\nc" "[1]"] :thing/kind #{:a/b :c}
  :thing/symbol x/y :thing/new false :thing/count -5 :thing/atoms 123456789012345678901234567890N :thing/weight 1.0
  :thing/share 0.1 :thing/price 1.50M :thing/made #inst "2026-12-18T12:05:00.123Z" :thing/place [3 nil]
  :thing/id #uuid "f81d4fae-7dec-11d0-a765-00a0c91e6bf6" :thing/page #uri "http://x.org/?a=b" :thing/photo #bytes "AAEC"
  :thing/colour :colour/red :thing/likes ["b" "a"] :thing/parts [{:part/label "shade"} {:part/label "foot"}]}
 {:db/id "b" :thing/name "-5" :thing/notes "=HYPERLINK(\"x\")" :thing/weight ##Inf :thing/likes "a"}]
"#;

/// What tells two databases of them apart, whatever the ids.
const QUESTIONS: [&str; 6] = [
    "[:find ?n ?a ?v :where [?t :thing/name ?n] [?t ?attribute ?v] [?attribute :db/ident ?a]
      [?attribute :db/valueType ?type] (not [?type :db/ident :db.type/ref])]",
    "[:find ?n ?other :where [?t :thing/name ?n] [?t :thing/likes ?o] [?o :thing/name ?other]]",
    "[:find ?n ?label :where [?t :thing/name ?n] [?t :thing/parts ?p] [?p :part/label ?label]]",
    "[:find ?n ?colour :where [?t :thing/name ?n] [?t :thing/colour ?c] [?c :db/ident ?colour]]",
    "[:find (count ?t) :where (or [?t :thing/name] [?t :part/label])]",
    "[:find ?a ?type ?many :where [_ :db.install/attribute ?x] [?x :db/ident ?a] [?x :db/valueType ?t] [?t :db/ident ?type]
      [?x :db/cardinality ?m] [?m :db/ident ?many]]",
];

fn answers(folder: &Folder, database: &str) -> Vec<String> {
    QUESTIONS.iter().map(|query| folder.ok(&["query", database, query, "--format", "edn"])).collect()
}

#[test]
fn what_is_exported_imports_again_equal() {
    let folder = Folder::serving(&[]);
    folder.create("things", THINGS);
    let expected = answers(&folder, "things");
    for format in ["edn", "ndjson", "json", "csv", "tsv"] {
        let file = &format!("things.{format}");
        folder.ok(&["export", "things", file]);
        let copy = format!("copy-{format}");
        folder.ok(&["db", "create", &copy]);
        folder.ok(&["import", &copy, file, "--yes"]);
        assert_eq!(answers(&folder, &copy), expected, "{format}");
        let again = folder.ok(&["import", &copy, file, "--yes"]);
        assert!(again.starts_with("0 lines, 0 datoms"), "{format}: {again}");
    }
}

#[test]
fn a_spreadsheet_is_imported_and_its_mistakes_are_kept() {
    let folder = Folder::serving(&[]);
    folder.ok(&["db", "create", "shop"]);
    let text = b"Stock\r\n\r\nCode;Gr\xf6\xdfe;Count\r\na;1,5;1\r\nb;2,5;2\r\n";
    let file = folder.write("items.csv", text);
    let import = ["import", "shop", &file, "--key", "code"];
    let refused = folder.output(&import);
    assert_exit(&refused, 12, "--yes");
    assert_exit(&refused, 12, ":items/größe");
    let agreed: Vec<_> = [&import[..], &["--yes"]].concat();
    assert!(folder.ok(&agreed).starts_with("2 lines"));
    assert!(folder.ok(&import).starts_with("2 lines, 1 datom in"));
    let more = folder.write("more.csv", b"items/code,items/count\na,10\nb,many\n");
    let half = folder.output(&["import", "shop", &more]);
    assert_exit(&half, 12, "more.csv:3: error WRONG_TYPE_FOR_ATTRIBUTE");
    let kept = folder.read("more.rejected.csv");
    assert_eq!(kept, "\u{feff}items/code,items/count\nb,many\n");
    let found =
        folder.ok(&["query", "shop", "[:find ?c ?n :where [?i :items/code ?c] [?i :items/count ?n]]"]);
    assert_eq!(found, "#{[\"a\" 10]\n  [\"b\" 2]}\n");
}

#[test]
fn a_file_with_keys_is_applied_as_often_as_it_is_imported() {
    let folder = Folder::serving(&[]);
    folder.ok(&["db", "create", "shop"]);
    let import = |name: &str, text: String, option: &str| {
        let file = &folder.write(name, text.as_bytes());
        folder.ok(&["import", "shop", file, "--yes", option])
    };
    for price in [10, 12, 10, 12, 12, 10] {
        import("price.csv", format!("sku,price\nA1,{price}\n"), "--key=sku");
        let found = folder.ok(&["query", "shop", "[:find ?p . :where [_ :price/price ?p]]"]);
        assert_eq!(found, format!("{price}\n"));
    }
    // Rows without a key would be there twice.
    for (option, count) in [("--batch=1000", 1), ("--batch=1000", 1), ("--again", 2), ("--batch=1000", 2)] {
        let said = import("notes.csv", "text\nhello\n".into(), option);
        assert_eq!(said.contains("--again"), said.starts_with("0 lines"), "{said}");
        let found = folder.ok(&["query", "shop", "[:find (count ?n) . :where [?n :notes/text]]"]);
        assert_eq!(found, format!("{count}\n"));
    }
}

#[test]
fn the_same_command_doubles_no_rows_when_the_schema_has_changed() {
    let folder = Folder::serving(&[]);
    let person = "[{:db/ident :person/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
        {:db/ident :person/age :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
    folder.create("firm", person);
    let import = |name: &str, options: &[&str]| {
        let file = &folder.write(name, b"name,age,city\nAnn,34,Rome\n");
        let mut words = vec!["import", "firm", file, "--yes"];
        words.extend(options);
        folder.output(&words)
    };
    assert!(ok(&import("staff.csv", &[])).starts_with("1 line,"));
    // Its columns are called like those of two namespaces then.
    assert!(ok(&import("pets.csv", &["--namespace", "pet"])).starts_with("1 line,"));
    assert!(ok(&import("staff.csv", &[])).starts_with("0 lines"));
    assert!(ok(&import("staff.csv", &["--namespace", "staff"])).starts_with("1 line,"), "it is meant");
    let many = "[{:db/id :person/city :db/cardinality :db.cardinality/many}]";
    folder.transact("firm", many);
    let refused = import("staff.csv", &[]);
    assert_exit(&refused, 12, "--again");
    for (option, lines) in [("--again", "1 line,"), ("--batch=1000", "0 lines")] {
        assert!(ok(&import("staff.csv", &[option])).starts_with(lines), "{option}");
    }
}

#[test]
fn corrected_records_are_imported_by_the_command_that_is_shown() {
    let folder = Folder::serving(&[]);
    let age = "[{:db/ident :pets/age :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
    folder.create("zoo", age);
    // Rex is there when Tom is refused, and lacks his friend only.
    let text = br#"{"db/id":"a","name":"Rex","toys":[{"toy":"ball"}],"friend":{"db/id":"b"}}
{"db/id":"b","name":"Tom","age":"old"}
"#;
    let file = folder.write("pets.ndjson", text);
    let refused = folder.output(&["import", "zoo", &file, "--yes"]);
    assert_eq!(refused.status.code(), Some(12), "{}", errors(&refused));
    folder.write("pets.rejected.ndjson", folder.read("pets.rejected.ndjson").replace("\"old\"", "3"));
    let notes = errors(&refused);
    let shown = notes.lines().rfind(|line| !line.starts_with("to undo")).expect("a command").to_owned();
    let pasted = folder.shell().command_of("sh", &["-c", &shown]).output().expect("a shell is there");
    assert!(ok(&pasted).starts_with("2 lines"), "{}", errors(&pasted));
    let questions = [
        (
            "[:find ?n ?f :where [?p :pets/friend ?o] [?p :pets/name ?n] [?o :pets/name ?f]]",
            "#{[\"Rex\" \"Tom\"]}\n",
        ),
        ("[:find (count ?p) . :where [?p :pets/name]]", "2\n"),
        ("[:find (count ?t) . :where [?t :pets.toys/toy]]", "1\n"),
    ];
    for (query, answer) in questions {
        assert_eq!(folder.ok(&["query", "zoo", query]), answer);
    }
}

#[test]
fn what_was_refused_for_want_of_schema_follows_once() {
    let folder = Folder::serving(&[]);
    let schema = "[{:db/ident :country/BR}
        {:db/ident :order/item :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
        {:db/ident :order/country :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
        {:db/ident :order/buyer :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";
    folder.create("shop", schema);
    // The server refuses the chair, the client the lamp.
    let text = b"item,country,buyer\nchair,country/AR,\ntable,country/BR,\n\
                 lamp,country/BR,\"{\"\"person/email\"\":\"\"ann@x.org\"\"}\"\nbed,country/BR,\nsofa,country/BR,\n";
    let file = &folder.write("order.csv", text);
    let import = ["import", "--batch", "2", "shop", file];
    assert_eq!(folder.output(&import).status.code(), Some(12));
    let missing = "[{:db/ident :country/AR}
        {:db/ident :person/email :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}]";
    folder.transact("shop", missing);
    let said = folder.ok(&import);
    assert!(said.starts_with("2 lines") && said.contains("3 lines already imported"), "{said}");
    assert_eq!(folder.ok(&["query", "shop", "[:find (count ?o) . :where [?o :order/item]]"]), "5\n");
}

#[test]
fn under_a_policy_a_row_may_refer_to_a_hidden_entity() {
    let folder = Folder::serving(&[]);
    let data = r#"[{:db/ident :doc/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
         {:db/ident :doc/plan :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]
        [{:db/ident :doc/read? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}]
        [{:db/id 7 :doc/tenant "shared"}]"#;
    folder.create("docs", data);
    let create = "access key create acme --role writer --database doc* --read-policy".split(' ');
    let key = folder.ok(&create.chain([r#"(doc/read? ?e "acme")"#]).collect::<Vec<_>>());
    let file = folder.write("doc.csv", b"tenant,plan\nacme,7\n");
    let ended = folder.with_key(key.trim()).output(&["import", "docs", &file]);
    assert!(ok(&ended).contains("1 entity created"), "{}", errors(&ended));
    assert!(errors(&ended).contains("hidden by your policy"), "{}", errors(&ended));
}
