//! Importing lists of numbers as vectors.

use annals_suite::harness::{Folder, assert_exit, errors, ok, one_line};

const SCHEMA: &str = "[{:db/ident :note/vector :db/valueType :db.type/bytes :db/cardinality :db.cardinality/one}
    {:db/ident :note/vectors :db/valueType :db.type/bytes :db/cardinality :db.cardinality/many}
    {:db/ident :note/parts :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}]";
/// Counts the entities whose vector is `[0.5 0.25]`.
const COUNT: &str = "[:find (count ?e) . :where [?e :note/vector ?v] [(l2 ?v [0.5 0.25]) ?d] [(< ?d 0.001)]]";

#[test]
fn lists_become_vectors_in_transactions_and_in_bulk_loads() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let formats = [
        ("ndjson", "", "{\"vector\": [0.5, 0.25]}\n"),
        ("csv", "note/vector,note/n\n", "\"[0.5, 0.25]\",1\n"),
        ("edn", "", "{:note/vector [0.5 0.25]}\n"),
    ];
    for (format, header, record) in formats {
        for (count, is_bulk) in [(2, false), (5_000, true)] {
            let database = format!("{format}-{count}");
            cli.create(&database, SCHEMA);
            let file = cli.write(&format!("note.{format}"), format!("{header}{}", record.repeat(count)));
            let import = cli.output(&["import", &database, &file, "--yes"]);
            assert!(ok(&import).starts_with(&format!("{count} lines")), "{import:?}");
            let notes = errors(&import);
            assert_eq!(notes.contains("path: bulk load"), is_bulk, "{notes}");
            assert!(!notes.contains("continuing with transactions"), "{notes}");
            assert_eq!(cli.ok(&["query", &database, COUNT]).trim(), count.to_string(), "{database}");
        }
    }
}

#[test]
fn an_edn_file_has_vectors_in_the_attributes_that_it_declares() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    cli.ok(&["db", "create", "notes"]);
    let records = "{:note/vectors [[1 0] #bytes \"AAEC\"] :note/parts [{:note/vector [0.5 0.25]}]}\n\
                   {:note/vector [0.5 nil]}\n";
    let file = cli.write("note.edn", format!("{}\n{records}", SCHEMA.trim_matches(['[', ']'])));
    let import = cli.output(&["import", "notes", &file]);
    assert_exit(&import, 12, "invalid vector for :note/vector: element 2 is nil");
    assert_eq!(cli.ok(&["query", "notes", COUNT]).trim(), "1");
    let found = one_line(&cli.ok(&["query", "notes", "[:find [?v ...] :where [_ :note/vectors ?v]]"]));
    assert!(found.contains("\"AACAPwAAAAA=\"") && found.contains("\"AAEC\""), "{found}");
}
