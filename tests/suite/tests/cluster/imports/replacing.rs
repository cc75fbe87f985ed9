//! After an import, the database has what the file has: its lists, its nulls, its digits and its times.

use annals_suite::harness::{Cli, Folder, assert_exit, errors, one_line};

const ORDER: &str =
    "[:order/note :order/paid :order/tags {:order/lines [:order.lines/item :order.lines/sizes]}]";

fn shop(folder: &Folder) -> Cli {
    let cli = folder.store("store");
    cli.ok("db create shop");
    cli
}

fn import(cli: &Cli, name: &str, content: &str, options: &str) -> std::process::Output {
    cli.write(name, content);
    cli.output(&format!("import shop {name} --yes {options}"))
}

/// Imports a file whose records are all accepted, and returns the plan.
#[track_caller]
fn imported(cli: &Cli, name: &str, content: &str, options: &str) -> String {
    let output = import(cli, name, content, options);
    assert_exit(&output, 0, "");
    one_line(&errors(&output))
}

fn pull(cli: &Cli, pattern: &str, entity: &str) -> String {
    one_line(&cli.ok(&["pull", "shop", pattern, entity]))
}

fn values(cli: &Cli, attribute: &str) -> String {
    one_line(&cli.ok(&["query", "shop", &format!("[:find [?v ...] :with ?e :where [?e {attribute} ?v]]")]))
}

#[test]
fn a_record_replaces_the_attributes_that_it_names() {
    let first = r#"{"id": 1, "note": "a", "paid": false, "tags": ["x", "y"], "lines": [{"item": "tea", "sizes": ["s"]}, {"item": "mug"}]}"#;
    let json = r#"[{"id": 1, "note": null, "tags": ["z"], "lines": [{"item": "mug"}, {"item": "tea"}, {"item": "mug"}]}]"#;
    let edn = r#"{:order/id 1 :order/note nil :order/tags "z"
                  :order/lines [{:order.lines/item "mug"} {:order.lines/item "tea"} {:order.lines/item "mug"}]}"#;
    let lines =
        r#"[{""order.lines/item"":""mug""},{""order.lines/item"":""tea""},{""order.lines/item"":""mug""}]"#;
    let csv = format!("id,note,tags,lines\n1,,z,\"{lines}\"\n");
    let expected = r#"{:order/paid false :order/tags ["z"] :order/lines [{:order.lines/item "mug"} {:order.lines/item "tea"} {:order.lines/item "mug"}]}"#;
    for (name, content) in [("order.json", json), ("order.csv", &csv), ("order.edn", edn)] {
        let folder = Folder::empty();
        let cli = shop(&folder);
        imported(&cli, "order.ndjson", first, "--key id");
        imported(&cli, name, content, "");
        assert_eq!(pull(&cli, ORDER, "[:order/id 1]"), expected, "{name}");
        assert_eq!(values(&cli, ":order.lines/item"), r#"["mug" "mug" "tea"]"#, "{name}");
        let before = pull(&cli, "[*]", "[:order/id 1]");
        imported(&cli, name, content, "");
        assert_eq!(pull(&cli, "[*]", "[:order/id 1]"), before, "{name}");
    }
}

#[test]
fn merging_adds_to_lists_and_ignores_nulls() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    imported(&cli, "order.ndjson", r#"{"id": 1, "note": "a", "tags": ["x"]}"#, "--key id");
    imported(&cli, "order.csv", "id,note,tags\n1,,z\n1,,y\n", "--merge");
    assert_eq!(
        pull(&cli, "[:order/note :order/tags]", "[:order/id 1]"),
        r#"{:order/note "a" :order/tags ["x" "y" "z"]}"#
    );
}

#[test]
fn a_row_that_contradicts_another_with_its_key_is_rejected_with_both_lines() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    let output = import(&cli, "member.csv", "id,name\n1,Ann\n2,Cid\n1,Ann\n1,Bob\n2,\n", "--key id");
    for (line, first) in [(5, 2), (6, 3)] {
        let error = format!(
            "member.csv:{line}: error DATOMS_CONFLICT: :member/name differs from another record with the same key (line {first})"
        );
        assert_exit(&output, 12, &error);
    }
    assert_eq!(values(&cli, ":member/name"), r#"["Ann" "Cid"]"#);
    let nested =
        ["Dan", "Eve"].map(|name| format!("{{\"by\": {{\"member/id\": 7, \"member/name\": \"{name}\"}}}}\n"));
    assert_exit(
        &import(&cli, "post.ndjson", &nested.concat(), ""),
        12,
        "post.ndjson:2: error DATOMS_CONFLICT",
    );
}

#[test]
fn the_saved_rest_of_a_record_keeps_its_other_values() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    let one = ":db/cardinality :db.cardinality/one";
    cli.transact("shop", &format!("[{{:db/ident :p/n :db/valueType :db.type/long {one}}} {{:db/ident :p/to :db/valueType :db.type/ref {one}}}]"));
    let rows = "db/id,p/n,p/to\na,1,\"{\"\"db/id\"\":\"\"b\"\"}\"\nb,two,\n";
    assert_exit(&import(&cli, "p.csv", rows, ""), 12, "p.rejected.csv");
    imported(&cli, "corrected.csv", &cli.read("p.rejected.csv").replace("two", "2"), "");
    let linked = cli.ok(&["query", "shop", "[:find ?n ?m :where [?a :p/n ?n] [?a :p/to ?b] [?b :p/n ?m]]"]);
    assert_eq!(one_line(&linked), "#{[1 2]}");
}

#[test]
fn order_repetitions_and_digits_are_kept_or_rejected() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    imported(
        &cli,
        "trip.ndjson",
        r#"{"id": 1, "stops": ["b"], "at": "2026-03-01T10:00:00Z", "km:float": 0.1}"#,
        "--key id",
    );
    let later = r#"{"id": 1, "stops": ["b", "a", "b"], "at": "2026-03-01T10:00:00.123456Z"}"#;
    imported(&cli, "trip.ndjson", later, "");
    let exact = || pull(&cli, "[:trip/stops-exact :trip/at-exact]", "[:trip/id 1]");
    assert_eq!(
        exact(),
        r#"{:trip/stops-exact "[\"b\",\"a\",\"b\"]" :trip/at-exact "2026-03-01T10:00:00.123456Z"}"#
    );
    imported(&cli, "trip.csv", "id,stops,at\n1,c,\n", "");
    assert_eq!(exact(), r#"{:trip/stops-exact "[\"c\"]"}"#);
    for (name, content) in [
        ("trip.csv", "id,km\n1,16777217\n"),
        ("trip.edn", "{:trip/id 1 :trip/km 16777217.0}"),
        ("trip.edn", "{:trip/id 1 :trip/at #inst \"2026-03-01T10:00:00.123456Z\"}"),
    ] {
        assert_exit(&import(&cli, name, content, ""), 12, "cannot hold all digits");
    }
    imported(&cli, "trip.csv", "id,km\n1,16777217\n", "--type km=float");
}

#[test]
fn local_times_are_read_in_the_zone_that_the_plan_names() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    let times = "at\n2026-03-08 02:30\n2026-07-01\n2026-11-01 01:30\n2026-12-01T00:00Z\n";
    assert!(
        imported(&cli, "utc.csv", times, "").contains("times without an offset are read in UTC (at); --zone")
    );
    assert!(
        imported(&cli, "ny.csv", times, "--zone America/New_York").contains("read in America/New_York (at)")
    );
    let expected = ["03-08T07:30", "07-01T04:00", "11-01T06:30", "12-01T00:00"];
    let expected = expected.map(|time| format!("#inst \"2026-{time}:00.000-00:00\""));
    assert_eq!(values(&cli, ":ny/at"), format!("[{}]", expected.join(" ")));
}

#[test]
fn an_unfinished_import_is_not_resumed_in_another_mode() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    let records = "{\"id\": 1, \"tags\": [\"a\"]}\n{\"tags\": [\"b\"]}\n";
    imported(&cli, "order.ndjson", records, "--key id --batch 1 --merge");
    let tx = cli.ok(&["query", "shop", "[:find ?tx . :where [_ :order/id 1 ?tx]]"]);
    let t = tx.trim().parse::<u64>().expect("an id") - (2 << 42);
    let cli = folder.store("restored");
    cli.ok(&format!("restore store shop --t {t}"));
    let before = cli.ok("log shop");
    assert_exit(&import(&cli, "order.ndjson", records, "--key id --batch 1"), 12, "--merge resumes it");
    assert_eq!(cli.ok("log shop"), before);
    imported(&cli, "order.ndjson", records, "--key id --batch 1 --merge");
    assert_eq!(values(&cli, ":order/tags"), r#"["a" "b"]"#);
}

#[test]
fn a_comment_ends_at_a_carriage_return() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    cli.write(
        "schema.edn",
        "; schema\r[{:db/ident :p/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]\r",
    );
    cli.ok("schema apply shop schema.edn --yes");
    cli.write("tx.edn", "; one\r[{:p/n 1}]\r; two\r[{:p/n 2}]\r");
    cli.ok("transact shop tx.edn");
    imported(&cli, "lines", "; three\r{:p/n 3} ; four\r{:p/n 4}\r", "");
    imported(&cli, "vector.edn", "[; five\r{:p/n 5}\r{:p/n ; six\r6}]\r", "");
    assert_eq!(values(&cli, ":p/n"), "[1 2 3 4 5 6]");
}

#[test]
fn the_partial_row_of_a_retry_keeps_the_other_values_of_its_entity() {
    let people = "db/id,p/name,p/age,p/friends\n\
                  a,Ann,40,\"[{\"\"db/id\"\":\"\"b\"\"},{\"\"db/id\"\":\"\"c\"\"}]\"\nb,Bob,5,\nc,Cy,x,\n";
    for (is_reference_removed, name) in
        [false, true].into_iter().flat_map(|it| [(it, "p.rejected.csv"), (it, "p.csv")])
    {
        let folder = Folder::empty();
        let cli = shop(&folder);
        let attributes = [("name", "string", "one"), ("age", "long", "one"), ("friends", "ref", "many")].map(
            |(name, of, count)| {
                format!("{{:db/ident :p/{name} :db/valueType :db.type/{of} :db/cardinality :db.cardinality/{count}}}")
            },
        );
        cli.write("schema.edn", format!("[{}]", attributes.concat()));
        cli.ok("transact shop schema.edn");
        assert_exit(&import(&cli, "p.csv", people, ""), 12, "p.rejected.csv");
        let saved = std::fs::read_to_string(folder.path().join("p.rejected.csv")).expect("the saved rows");
        let correct = |line: &str| match line.split_once(",\"[") {
            Some((others, _)) if is_reference_removed => format!("{others},\n"),
            _ => format!("{}\n", line.replace(",x,", ",7,")),
        };
        imported(&cli, name, &String::from_iter(saved.lines().map(correct)), "");
        assert_eq!(values(&cli, ":p/age"), "[5 7 40]");
        assert_eq!(values(&cli, ":p/name"), r#"["Ann" "Bob" "Cy"]"#);
    }
}

#[test]
fn the_text_of_a_list_has_its_empty_objects_and_ends_with_a_merge() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    let first = r#"{"id": 1, "roles": ["b", "a"], "lines": [{"q": 1}, {"q": null}, {"q": 2}]}"#;
    imported(&cli, "u.ndjson", first, "--key id");
    assert_eq!(values(&cli, ":u/lines-exact"), r#"["[{\"q\":1},null,{\"q\":2}]"]"#);
    imported(&cli, "u.ndjson", r#"{"id": 1, "roles": ["c"]}"#, "--merge");
    assert_eq!(values(&cli, ":u/roles"), r#"["a" "b" "c"]"#);
    assert_eq!(values(&cli, ":u/roles-exact"), r#"["null"]"#);
}

#[test]
fn an_attribute_of_the_user_is_not_taken_for_the_text_of_a_list() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    imported(&cli, "u.ndjson", r#"{"id": 1, "roles-exact": "mine"}"#, "--key id");
    imported(&cli, "u.ndjson", r#"{"id": 1, "roles": ["a", "b"]}"#, "");
    assert_exit(&import(&cli, "u.ndjson", r#"{"id": 1, "roles": ["b", "a"]}"#, ""), 12, "has another use");
    assert_eq!(values(&cli, ":u/roles-exact"), r#"["mine"]"#);
}

#[test]
fn a_list_must_agree_with_the_reverse_attributes_of_its_file() {
    let (team, member) = ("{:u/id 1 :u/members [{:u/id 2}]}", "{:u/id 3 :u/_members [:u/id 1]}");
    let both = "{:u/id 1 :u/members [{:u/id 2} [:u/id 3]]}";
    let chief = |id| format!("{{:u/id {id} :u/_chief [:u/id 1]}}");
    let cases = [
        ([member, team], 12, "{:u/members [{:u/id 3}]}"),
        ([team, member], 12, "{:u/members [{:u/id 2}]}"),
        ([member, both], 0, "{:u/members [{:u/id 2} {:u/id 3}]}"),
        ([&chief(2), &chief(3)], 12, "{:u/chief {:u/id 2}}"),
    ];
    for (records, exit, expected) in cases {
        let folder = Folder::empty();
        let cli = shop(&folder);
        let schema = "[{:db/ident :u/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
                       {:db/ident :u/members :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
                       {:db/ident :u/chief :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]
                      [{:u/id 1}] [{:u/id 2}] [{:u/id 3}]";
        cli.write("schema.edn", schema);
        cli.ok("transact shop schema.edn");
        let output = import(&cli, "u.edn", &records.join("\n"), "");
        assert_exit(&output, exit, if exit == 0 { "" } else { "(line 1)" });
        assert_eq!(pull(&cli, "[{:u/members [:u/id]} {:u/chief [:u/id]}]", "[:u/id 1]"), expected);
    }
}

#[test]
fn json_numbers_keep_their_zeros_and_codes_are_not_dates() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    let records = r#"{"v": 1.10, "p": 10.00, "part": "4711-10-12", "until": "9999-12-31"} {"v": "2.0-rc", "part": "1001-01-02"}"#;
    imported(&cli, "r.ndjson", &records.replace("} {", "}\n{"), "--type p=bigdec");
    assert_eq!(
        (values(&cli, ":r/v"), values(&cli, ":r/p")),
        (r#"["1.10" "2.0-rc"]"#.into(), "[10.00M]".into())
    );
    assert_eq!(values(&cli, ":r/part"), r#"["1001-01-02" "4711-10-12"]"#);
    assert!(values(&cli, ":r/until").contains("#inst"));
}

#[test]
fn a_key_finer_than_a_millisecond_updates_no_other_entity() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    imported(&cli, "e.csv", "at,v\n2026-01-01 10:00:00,z\n", "--key at");
    assert_exit(
        &import(&cli, "e.csv", "at,v\n2026-01-01 10:00:00.000001,a\n", ""),
        12,
        "finer than a millisecond",
    );
    assert_eq!(values(&cli, ":e/v"), r#"["z"]"#);
}

#[test]
fn the_text_of_a_list_follows_its_renamed_attribute() {
    let folder = Folder::empty();
    let cli = shop(&folder);
    imported(&cli, "o.ndjson", r#"{"id": 1, "tags": ["b", "a"]}"#, "--key id");
    cli.write("rename.edn", "[{:db/id :o/tags :db/ident :o/labels}]");
    cli.ok("transact shop rename.edn");
    imported(&cli, "o.ndjson", r#"{"id": 1, "labels": ["d", "c"]}"#, "");
    assert_eq!(values(&cli, ":o/tags-exact"), r#"["[\"d\",\"c\"]"]"#);
}
