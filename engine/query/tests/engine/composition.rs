//! `optional`, `given` and windows together: what they mean in every order of the clauses, and what is ambiguous.

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Dialect, Edn, Error};
use annals_query::{Datum, Prepared, QueryCtx};

use crate::random::Random;
use crate::support::{all, apply, arguments, by_every_plan};

const RULES: &str = "[[(senior ?x) [?x :p/grade ?g] [(>= ?g 3)]]
                      [(grade ?x ?g) [?x :p/grade ?g]]
                      [(person ?x) [?x :p/name]]
                      [(high ?g) (above ?g 2)] [(above ?g ?least) [(> ?g ?least)]]
                      [(tagged ?x ?tag) (given ?tag [?x :p/tags ?tag])]]";

/// A manages B, who manages C. D is in no team.
fn staff() -> Db {
    let attribute = |(name, ty, more): (&str, &str, &str)| {
        let cardinality = if more.contains("many") { "" } else { ":db/cardinality :db.cardinality/one" };
        format!("{{:db/ident :{name} :db/valueType :db.type/{ty} {cardinality} {more}}}")
    };
    let schema = [
        ("p/name", "string", ":db/unique :db.unique/identity"),
        ("p/grade", "long", ""),
        ("p/manager", "ref", ""),
        ("p/team", "ref", ""),
        ("p/tags", "string", ":db/cardinality :db.cardinality/many"),
        ("t/name", "string", ""),
        ("t/budget", "long", ""),
        ("v/person", "ref", ""),
        ("v/team", "ref", ""),
        ("v/days", "long", ""),
    ];
    let db = apply(
        &Db::empty(Incarnation(7), Options::default()),
        &format!("[{}]", schema.map(attribute).concat()),
    );
    apply(
        &db,
        r#"[{:db/id "x" :t/name "X" :t/budget 20} {:db/id "y" :t/name "Y"}
            {:db/id "a" :p/name "A" :p/grade 3 :p/team "x" :p/tags ["red" "blue"]}
            {:db/id "b" :p/name "B" :p/grade 2 :p/team "y" :p/manager "a" :p/tags ["red"]}
            {:db/id "c" :p/name "C" :p/grade 1 :p/team "x" :p/manager "b" :p/tags ["green"]}
            {:p/name "D"}
            {:v/person "a" :v/team "y" :v/days 4}]"#,
    )
}

/// A query as its `:find` elements, its inputs after `$ %` with their arguments, and its clauses.
#[derive(Clone)]
struct Case {
    find: &'static str,
    inputs: (&'static str, &'static str),
    clauses: Vec<&'static str>,
}

fn case(find: &'static str, clauses: &[&'static str]) -> Case {
    Case { find, inputs: ("", ""), clauses: clauses.to_vec() }
}

impl Case {
    fn with(self, inputs: &'static str, args: &'static str) -> Case {
        Case { inputs: (inputs, args), ..self }
    }

    fn text(&self) -> String {
        format!("[:find {} :in $ % {} :where {}]", self.find, self.inputs.0, self.clauses.join(" "))
    }

    fn prepare(&self, db: &Db, dialect: Dialect) -> Result<Prepared, Error> {
        let args = arguments(db, &format!("{RULES} {}", self.inputs.1));
        Prepared::with_dialect(&Edn::string(self.text()), &args, dialect)
    }

    /// The rows as sorted text, by the chosen plan or by many.
    fn rows(&self, db: &Db, dialect: Dialect, tries_plans: bool) -> Result<String, Error> {
        let args = arguments(db, &format!("{RULES} {}", self.inputs.1));
        let prepared = self.prepare(db, dialect)?;
        let rows = match tries_plans {
            true => by_every_plan(&self.text(), &prepared, &args),
            false => all(prepared.run(&args, QueryCtx::default())?)?,
        };
        let text = |row: Vec<Datum>| Edn::vector(row.iter().map(Datum::to_edn).collect()).to_string();
        let mut rows = Vec::from_iter(rows.into_iter().map(text));
        rows.sort();
        Ok(rows.concat().replace('"', ""))
    }

    /// The same query with the clauses between its windows in a random order.
    fn shuffled(&self, random: &mut Random) -> Case {
        let mut clauses = self.clauses.clone();
        for stage in clauses.split_mut(|clause| clause.starts_with("[(over")) {
            (1..stage.len()).for_each(|last| stage.swap(last, random.below(last + 1)));
        }
        Case { clauses, ..self.clone() }
    }

    fn departs(&self, db: &Db) -> bool {
        !self.prepare(db, Dialect::Native).expect("it is valid").checked().departures.is_empty()
    }
}

const NAME: &str = "[?p :p/name ?n]";
const MANAGER: &str = "(optional [?p :p/manager ?m] [?m :p/name ?mn])";
const TEAM: &str = "(optional [?p :p/team ?t] [?t :t/name ?tn])";
const TAGGED: &str = "(given ?tag [?p :p/tags ?tag])";
const MEMBERS: &str = "(optional [?p :p/team ?t] [?p :p/name ?n] (given ?tag [?p :p/tags ?tag]))";

/// Checks that `case` has the `expected` rows in both dialects and in any order. Returns how many orders were rejected.
fn rejected_orders(db: &Db, case: &Case, expected: &str) -> usize {
    for dialect in [Dialect::Native, Dialect::Compatible] {
        let rows = case.rows(db, dialect, dialect == Dialect::Native);
        assert_eq!(
            rows.unwrap_or_else(|error| panic!("{}: {error}", case.text())),
            expected,
            "{}",
            case.text()
        );
    }
    let mut rejected = 0;
    for seed in annals_seeds::seeds(0..16) {
        let shuffled = case.shuffled(&mut Random(seed));
        match shuffled.rows(db, Dialect::Native, false) {
            Ok(rows) => assert_eq!(rows, expected, "{}", shuffled.text()),
            Err(error) => {
                assert_eq!(error.code(), Code::InvalidClause, "{}: {error}", shuffled.text());
                rejected += 1;
            }
        }
    }
    rejected
}

fn assert_in_every_order(cases: &[(Case, &str)]) {
    let db = staff();
    for (case, expected) in cases {
        assert_eq!(rejected_orders(&db, case, expected), 0, "{}", case.text());
    }
}

#[test]
fn a_rule_tests_an_optional_value() {
    assert_in_every_order(&[
        (case("?n ?mn", &[NAME, MANAGER, "(senior ?m)"]), "[B A]"),
        (case("?n ?mn", &[NAME, MANAGER, "(not (senior ?m))"]), "[A nil][C B][D nil]"),
        (case("?n ?mn ?g", &[NAME, MANAGER, "(grade ?m ?g)"]), "[B A 3][C B 2]"),
        (case("?n", &[NAME, "(optional [?p :p/manager ?m])", "(senior ?m)"]), "[B]"),
        (case("?n", &[NAME, "(optional [?p :p/grade ?g])", "(high ?g)"]), "[A]"),
        (case("?mn", &["(person ?p)", MANAGER, "(senior ?m)"]), "[A]"),
        (
            case(
                "?n",
                &[NAME, "(optional [?p :p/manager ?m])", "(optional [?m :p/manager ?top])", "(senior ?top)"],
            ),
            "[C]",
        ),
        (
            case(
                "?tn ?n",
                &["[?t :t/name ?tn]", "(optional [?p :p/team ?t] [?p :p/name ?n])", "(senior ?p)"],
            ),
            "[X A]",
        ),
        (case("?n ?mn", &[NAME, MANAGER, "(or-join [?m] [(nil? ?m)] (senior ?m))"]), "[A nil][B A][D nil]"),
        (case("?n ?mn", &[NAME, MANAGER, "(optional (grade ?m ?g))", "[(nil? ?g)]"]), "[A nil][D nil]"),
        (case("?n ?mn", &[NAME, MANAGER, "(not [?m :p/grade 3])"]), "[A nil][C B][D nil]"),
        (case("?n ?mn", &[NAME, MANAGER, "(given ?g [?m :p/grade ?g])"]).with("?g", "2"), "[C B]"),
    ]);
}

#[test]
fn an_optional_continues_from_another() {
    let budgets = "[A X 20][B Y nil][C X 20][D nil nil]";
    assert_in_every_order(&[
        (
            case("?n ?tn ?b", &[NAME, TEAM, "(optional [?t :t/budget ?b] [(>= ?b ?least)])"])
                .with("?least", "10"),
            budgets,
        ),
        (case("?n ?tn ?b", &[NAME, TEAM, "(optional [?t :t/budget ?b] [(!= ?tn ?n)])"]), budgets),
        (case("?n ?tn ?b", &[NAME, TEAM, "(optional [?t :t/name \"X\"] [?t :t/budget ?b])"]), budgets),
        (
            case(
                "?n ?b",
                &[
                    NAME,
                    "(optional [?p :p/manager ?m])",
                    "(optional [?m :p/team ?t])",
                    "(optional [?t :t/budget ?b])",
                ],
            ),
            "[A nil][B 20][C nil][D nil]",
        ),
        (
            case(
                "?n ?g",
                &[
                    NAME,
                    "(optional [?p :p/team ?t] [?t :t/budget ?b])",
                    "(optional [?p :p/grade ?g] [(< ?g ?b)])",
                ],
            ),
            "[A 3][B nil][C 1][D nil]",
        ),
    ]);
}

#[test]
fn a_collection_in_a_given_or_an_optional_is_a_list_of_alternatives() {
    let totals = case(
        "?count ?sum",
        &["[?p :p/grade ?g]", TAGGED, "[(over (count ?p)) ?count]", "[(over (sum ?g)) ?sum]"],
    );
    let members = case("?tn ?n", &["[?t :t/name ?tn]", MEMBERS]);
    let pairs = "(given ?tag [?p :p/tags ?tag] [?p :p/grade ?g])";
    let numbered = "[(over (row-number) :order-by ?n) ?i]";
    assert_in_every_order(&[
        (totals.clone().with("[?tag ...]", r#"["red" "blue"]"#), "[2 5]"),
        (totals.with("[?tag ...]", "nil"), "[3 6]"),
        (members.clone().with("[?tag ...]", r#"["blue" "green"]"#), "[X A][X C][Y nil]"),
        (members.clone().with("[?tag ...]", "[]"), "[X nil][Y nil]"),
        (members.with("[?tag ...]", "nil"), "[X A][X C][Y B]"),
        (case("?n", &[NAME, TAGGED]).with("[?tag ...]", "[]"), ""),
        (case("?n ?tag", &[NAME, TAGGED]).with("[?tag ...]", r#"["red" "blue"]"#), "[A blue][A red][B red]"),
        (
            case("?n ?i", &[NAME, "(tagged ?p ?tag)", numbered]).with("[?tag ...]", r#"["red" "blue"]"#),
            "[A 1][B 2]",
        ),
        (
            case("?n", &[NAME, "(not (given ?tag [?p :p/tags ?tag]))"])
                .with("[?tag ...]", r#"["red" "blue"]"#),
            "[C][D]",
        ),
        (
            case("?n", &[NAME, "(or-join [?p ?tag] (given ?tag [?p :p/tags ?tag]) [?p :p/grade 1])"])
                .with("[?tag ...]", "[]"),
            "[C]",
        ),
        (
            case("?n ?i", &[NAME, pairs, numbered])
                .with("[[?tag ?g]]", r#"[["red" 3] ["blue" 3] ["green" 2]]"#),
            "[A 1]",
        ),
        (case("?n ?i", &[NAME, pairs, numbered]).with("[[?tag ?g]]", "nil"), "[A 1][B 2][C 3][D 4]"),
        (
            case("?n ?i", &[NAME, TAGGED, "(given ?g [?p :p/grade ?g])", numbered])
                .with("[[?tag ?g]]", r#"[["blue" nil] [nil 3] ["red" 1] [nil 2]]"#),
            "[A 1][B 2]",
        ),
        (
            case("?n ?mn", &[NAME, "(optional [?p :p/manager ?boss] [?boss :p/name ?mn])"])
                .with("[?boss ...]", r#"[[:p/name "A"] [:p/name "D"]]"#),
            "[A nil][B A][C nil][D nil]",
        ),
        (
            case("?g", &["(optional [?p :p/name ?n] [?p :p/grade ?g])"]).with("[?n ...]", r#"["A" "Z"]"#),
            "[3][nil]",
        ),
        (
            case("?n", &[NAME, "(given ?on [?p :p/tags ?tag])"]).with("?on [?tag ...]", "nil []"),
            "[A][B][C][D]",
        ),
    ]);
}

#[test]
fn rows_that_tie_in_a_window_do_not_depend_on_the_order_of_the_clauses() {
    let clauses =
        ["[?t :t/name ?tn]", "[?p :p/team ?t]", NAME, "[?p :p/tags ?tag]", "[(over (row-number)) ?i]"];
    assert_in_every_order(&[(case("?i ?n ?tag", &clauses), "[1 A blue][2 A red][3 B red][4 C green]")]);
}

#[test]
fn a_query_with_two_meanings_keeps_its_rows_or_is_rejected_in_another_order() {
    let visits = "(optional [?v :v/person ?p] [?v :v/team ?t] [?v :v/days ?d])";
    let is_boss = "(optional [?p :p/manager ?me] [?p :p/grade ?g])";
    let cases = [
        (case("?n ?tn ?d", &["[?p :p/grade 3]", NAME, "[?t :t/name ?tn]", visits]), "[A X nil][A Y 4]"),
        (case("?n ?g", &["[?me :p/name \"A\"]", NAME, is_boss]), "[A nil][B 2][C nil][D nil]"),
        (
            case(
                "?n ?tn ?in",
                &["[?p :p/grade 3]", NAME, "[?t :t/name ?tn]", "(optional [?p :p/team ?t] [(ground 1) ?in])"],
            ),
            "[A X 1][A Y nil]",
        ),
        (case("?n ?tn ?d", &[NAME, TEAM, visits]), "[A X nil][B Y nil][C X nil][D nil nil]"),
    ];
    let db = staff();
    for (case, expected) in cases {
        assert!(rejected_orders(&db, &case, expected) > 0, "{}", case.text());
        assert!(!case.departs(&db), "{}", case.text());
    }
}

#[test]
fn a_clause_that_can_test_or_multiply_is_rejected_with_corrected_text() {
    let db = staff();
    for clause in ["[?m :p/grade 3]", "(or [?m :p/grade 3] [?m :p/grade 4])"] {
        for seed in annals_seeds::seeds(0..8) {
            let ambiguous = case("?n ?mn", &[NAME, MANAGER, clause]).shuffled(&mut Random(seed));
            let error = ambiguous.prepare(&db, Dialect::Compatible).err().expect("it is rejected");
            assert!(error.code() == Code::InvalidClause && error.span().is_some(), "{error}");
        }
        let error = case("?n ?mn", &[NAME, MANAGER, clause]).prepare(&db, Dialect::Native).err().unwrap();
        let hint = error.hint_text().unwrap().to_owned().leak();
        let corrected = &hint[hint.find("(optional").unwrap()..hint.find("; to drop").unwrap()];
        let rows = case("?n ?mn", &[NAME, corrected]).rows(&db, Dialect::Native, true);
        assert_eq!(rows.unwrap(), "[A nil][B A][C nil][D nil]", "{hint}");
    }
    let paired = "(optional [?p :p/manager ?m2] [?m2 :p/name ?mn] [(= ?m2 ?m)])";
    assert_in_every_order(&[(
        case("?n ?mn", &[NAME, paired, "[?m :p/grade 3]"]),
        "[A nil][B A][C nil][D nil]",
    )]);
}

#[test]
fn two_optionals_that_bind_a_variable_alike_are_rejected() {
    let budget = "(optional [?p :p/team ?t] [?t :t/budget ?b])";
    for clauses in [[NAME, TEAM, budget], [NAME, budget, TEAM]] {
        let error =
            case("?n ?tn ?b", &clauses).prepare(&staff(), Dialect::Native).err().expect("it is rejected");
        assert!(error.hint_text().is_some_and(|hint| hint.contains("[(= ?t2 ?t)]")), "{error}");
    }
    let corrected = "(optional [?p :p/team ?t2] [?t2 :t/budget ?b] [(= ?t2 ?t)])";
    assert_in_every_order(&[(
        case("?n ?tn ?b", &[NAME, TEAM, corrected]),
        "[A X 20][B Y nil][C X 20][D nil nil]",
    )]);
}

#[test]
fn random_queries_have_the_same_rows_in_every_order() {
    // Each clause, and the index of the one that it continues from.
    let pool = [
        (NAME, 0),
        (MANAGER, 0),
        (TEAM, 0),
        (TAGGED, 0),
        ("(optional [?p :p/grade ?g])", 0),
        ("(senior ?m)", 1),
        ("(not (senior ?m))", 1),
        ("(optional [?m :p/grade ?mg] [(>= ?mg ?least)])", 1),
        ("(optional [?m :p/tags ?mt] (given ?other [(= ?mt ?other)]))", 1),
        ("(optional [?t :t/budget ?b])", 2),
        ("(optional [?v :v/team ?t] [?v :v/days ?d])", 2),
        ("[(nil? ?v)]", 10),
        ("(given ?least [?t :t/budget ?most] [(> ?most ?least)])", 2),
        ("(high ?g)", 4),
        ("[(inc ?g) ?next]", 4),
        ("(optional [?o :p/grade ?next] [?o :p/name ?on])", 14),
        ("(or [(nil? ?g)] [(> ?g 1)])", 4),
    ];
    let db = staff();
    for seed in annals_seeds::seeds(0..60) {
        let random = &mut Random(seed);
        let mut chosen = vec![0];
        for (at, (_, earlier)) in pool.iter().enumerate().skip(1) {
            if chosen.contains(earlier) && random.chance(45) {
                chosen.push(at);
            }
        }
        let mut clauses = Vec::from_iter(chosen.iter().map(|at| pool[*at].0));
        clauses.extend(["[(over (row-number)) ?i]", "[(over (count ?p) :partition-by ?n) ?count]"]);
        let text = clauses.concat();
        let lists = ["nil", "[]", r#"["red" "blue"]"#, r#"["red" "green"]"#];
        let mut inputs = [String::new(), String::new()];
        for (var, form, arg) in [
            ("?least", "?least", "2"),
            ("?tag", "[?tag ...]", random.pick(&lists)),
            ("?other", "[?other ...]", random.pick(&lists)),
        ] {
            if text.contains(var) {
                inputs[0] += &format!("{form} ");
                inputs[1] += &format!("{arg} ");
            }
        }
        let [forms, args] = inputs.map(|text| &*text.leak());
        let query = case("?i ?n ?count", &clauses).with(forms, args);
        let rows =
            |query: &Case| query.rows(&db, Dialect::Compatible, false).map_err(|error| error.to_string());
        let expected = rows(&query).unwrap_or_else(|error| panic!("{}: {error}", query.text()));
        for _ in 0..6 {
            let shuffled = query.shuffled(random);
            assert_eq!(rows(&shuffled).as_ref(), Ok(&expected), "seed {seed}: {}", shuffled.text());
        }
    }
}

#[test]
fn str_boolean_and_blank_receive_a_missing_value() {
    let db = staff();
    let cases = [
        (case("?s", &[NAME, MANAGER, "[(str ?n \"<\" ?mn) ?s]"]), "[A<][B<A][C<B][D<]"),
        (case("?n ?has", &[NAME, MANAGER, "[(boolean ?mn) ?has]"]), "[A false][B true][C true][D false]"),
        (case("?n", &[NAME, MANAGER, "[(clojure.string/blank? ?mn)]"]), "[A][D]"),
    ];
    for (case, expected) in cases {
        assert!(case.departs(&db), "{}", case.text());
        for seed in annals_seeds::seeds(0..16) {
            let shuffled = case.shuffled(&mut Random(seed));
            assert_eq!(shuffled.rows(&db, Dialect::Native, true).unwrap(), expected, "{}", shuffled.text());
        }
    }
}

#[test]
fn a_page_continues_after_a_missing_key() {
    let page = |comparison: &'static str, args: &'static str| {
        let keys = ["[(tuple ?mn ?n) ?key]", "[(tuple ?last-mn ?last-n) ?last]", comparison];
        case("?n", &[&[NAME, MANAGER][..], &keys].concat()).with("?last-mn ?last-n", args)
    };
    assert_in_every_order(&[
        (page("[(> ?key ?last)]", r#"nil "A""#), "[B][C][D]"),
        (page("[(> ?key ?last)]", r#""A" "B""#), "[C]"),
        (page("[(< ?key ?last)]", r#"nil "D""#), "[A]"),
    ]);
    let error = page("[(> ?key ?last)]", "nil nil").rows(&staff(), Dialect::Native, false).unwrap_err();
    assert_eq!(error.code(), Code::ArgsMismatch, "a name is never missing");
}

#[test]
fn only_the_queries_whose_rows_have_changed_depart() {
    let budget = "(optional [?t :t/budget ?b] [(>= ?b ?least)])";
    let tags = r#"["red"]"#;
    let nested = "[(q [:find ?s :where [?p :p/name] (optional [?p :p/grade ?g]) [(str ?g) ?s]] $) [[?s]]]";
    let cases = [
        (case("?n ?mn", &[NAME, MANAGER, "(senior ?m)"]), true),
        (case("?n ?mn", &[NAME, MANAGER, "(not (senior ?m))"]), false),
        (case("?n ?tn ?b", &[NAME, budget, TEAM]).with("?least", "10"), true),
        (case("?n ?tn ?b", &[NAME, TEAM, budget]).with("?least", "10"), false),
        (case("?n", &[NAME, TAGGED]).with("[?tag ...]", tags), false),
        (case("?n ?c", &[NAME, TAGGED, "[(over (count ?p)) ?c]"]).with("[?tag ...]", tags), true),
        (case("?tn ?n", &["[?t :t/name ?tn]", MEMBERS]).with("[?tag ...]", tags), true),
        (case("?tn ?n", &["[?t :t/name ?tn]", MEMBERS]).with("?tag", "\"red\""), false),
        (case("?s", &[NAME, MANAGER, "[(str ?n ?mn) ?s]"]), true),
        (case("?n ?s", &[NAME, "(optional [?p :p/grade ?g] [(str ?g) ?s])"]), false),
        (case("?s", &[nested]), true),
        (case("?n ?i", &["[?t :t/budget]", "[?p :p/team ?t]", NAME, "[(over (row-number)) ?i]"]), true),
        (
            case(
                "?n ?i",
                &["[?t :t/budget]", "[?p :p/team ?t]", NAME, "[(over (row-number) :order-by ?n) ?i]"],
            ),
            false,
        ),
        (case("?n ?i", &[NAME, "[?p :p/grade ?g]", "[(over (row-number) :order-by ?g) ?i]"]), false),
    ];
    let db = staff();
    for (case, departs) in cases {
        assert_eq!(case.departs(&db), departs, "{}", case.text());
    }
}
