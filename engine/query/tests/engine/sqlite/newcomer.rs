//! Reports as someone who knows only SQL writes them, without `:with`. Each has SQLite's result or is rejected.

use annals_edn::{Code, Edn};
use annals_query::Prepared;

use super::{Both, numbers, order, select, shop};
use crate::random::Random;
use crate::support::{arguments, by_every_plan};

impl Both {
    /// Adds a column from a rule, an `or`, a subquery, a relation input, or another table.
    fn other_join(&mut self, random: &mut Random) {
        let (local, own) = (format!("?x{}", self.columns.len()), random.pick(&["amount", "day", "status"]));
        let with_amount = "JOIN o ON o.id = s.id AND amount NOTNULL";
        let column = match random.below(7) {
            0 => self.bind("(sale ?o %)", "amount", with_amount),
            1 => self.bind(
                &format!(
                    "(or-join [?o %] [?o :o/{own} %] (and [?o :o/id] (not [?o :o/{own}]) [(ground 0) %]))"
                ),
                &format!("coalesce({own}, 0)"),
                "JOIN o ON o.id = s.id",
            ),
            2 => self.bind("[(q [:find ?e ?v :where [?e :o/amount ?v]] $) [[?o %]]]", "amount", with_amount),
            3 => self.bind(
                "[(q [:find (count ?t) . :in $ ?e :where [?e :o/tag ?t]] $ ?o) %]",
                "(SELECT count(*) FROM t WHERE t.o = s.id)",
                "",
            ),
            4 => self.bind(
                &format!("[(get-else $ ?o :o/{own} 1) %]"),
                &format!("coalesce({own}, 1)"),
                "JOIN o ON o.id = s.id",
            ),
            5 => {
                let join = "JOIN o ON o.id = s.id JOIN c ON c.id = o.customer AND region NOTNULL";
                self.bind(&format!("[?o :o/customer {local}]\n[{local} :c/region %]"), "region", join);
                return;
            }
            _ => {
                let weights = "SELECT 0 AS k, 5 AS w UNION ALL SELECT 1, 5 UNION ALL SELECT 2, 7";
                let join = format!("JOIN o ON o.id = s.id JOIN ({weights}) ON k = o.status");
                let weight =
                    self.bind(&format!("[?o :o/status {local}]\n[(identity {local}w) %]"), "w", &join);
                self.inputs.push((format!("[[{local} {local}w]]"), "[[0 5] [1 5] [2 7]]".to_owned()));
                self.keys.push(weight);
                return;
            }
        };
        self.measures.push(column);
    }

    /// One aggregate in both languages. Most are of the order's own values.
    fn aggregate(&self, random: &mut Random) -> (String, String) {
        let x = match random.chance(80) {
            true => self.measures[random.below(self.measures.len())].clone(),
            false => self.column(random),
        };
        match random.below(20) {
            0 => (format!("(count ?{x})"), format!("count({x})")),
            1..=4 => ("(count ?o)".to_owned(), "count(DISTINCT id)".to_owned()),
            5 | 6 => (format!("(count-distinct ?{x})"), format!("count(DISTINCT {x})")),
            _ => {
                let name = random.pick(&["sum", "sum", "sum", "avg", "min", "max"]);
                (format!("({name} ?{x})"), format!("{name}({x})"))
            }
        }
    }

    /// All rows, in the order of their keys.
    fn listing(self, random: &mut Random) -> (String, String, String) {
        let find = String::from_iter(self.columns.iter().map(|name| format!("?{name} ")));
        let (ours, theirs) = order(random, self.keys.iter().cloned());
        let (query, args) = self.query(&find, &ours, random);
        (query, args, format!("SELECT * FROM ({}) {theirs}", self.sql))
    }

    /// The query, its arguments, and the SQL. Half of the queries have aggregates.
    fn report(self, random: &mut Random) -> (String, String, String) {
        if random.chance(50) {
            return self.listing(random);
        }
        let count = if random.chance(30) { 2 } else { 1 };
        let (find, selected): (Vec<String>, Vec<String>) = (0..count).map(|_| self.aggregate(random)).unzip();
        let (find, selected) = (find.join(" "), selected.join(", "));
        if random.chance(30) {
            let (query, args) = self.query(&find, "", random);
            // Only a count has a row if nothing matches.
            let having = if find.contains("count") { "" } else { "HAVING count(*) > 0" };
            return (query, args, format!("SELECT {selected} FROM ({}) {having}", self.sql));
        }
        let group = self.column(random);
        let (ours, theirs) = order(random, [group.clone()].into_iter());
        let (query, args) = self.query(&format!("?{group} {find}"), &ours, random);
        (query, args, format!("SELECT {group}, {selected} FROM ({}) GROUP BY {group} {theirs}", self.sql))
    }
}

#[test]
fn a_report_without_with_has_the_rows_of_sqlite_or_is_rejected() {
    let (mut asked, mut rejected) = (0, 0);
    let (mut aggregated, mut rejected_aggregated) = (0, 0);
    for seed in annals_seeds::seeds(0..6) {
        let mut random = Random(seed);
        let (db, sqlite) = shop(&mut random);
        for _ in 0..80 {
            let steps =
                [Both::join, Both::other_join, Both::function, Both::filter, Both::filter, Both::window];
            let (query, given, sql) = Both::random(&mut random, &steps).report(&mut random);
            let (args, context) = (arguments(&db, &given), format!("{query}\n{given}\n{sql}"));
            let expected = select(&sqlite, &sql);
            let has_aggregates = query.split(":in").next().is_some_and(|find| find.contains('('));
            asked += 1;
            aggregated += usize::from(has_aggregates);
            match Prepared::new(&Edn::string(&*query), &args) {
                Ok(ours) => {
                    assert_eq!(numbers(&by_every_plan(&context, &ours, &args)), expected, "{context}")
                }
                Err(error) => {
                    let is_ambiguous = error.code() == Code::AmbiguousAggregate;
                    assert!(
                        is_ambiguous || super::tests_required_value_for_nil(&error),
                        "{error}\n{context}"
                    );
                    println!("{error}\n{query}\n");
                    rejected += 1;
                    rejected_aggregated += usize::from(has_aggregates);
                }
            }
        }
    }
    println!("{rejected} of {asked} queries were rejected");
    println!("{rejected_aggregated} of {aggregated} queries with aggregates were rejected");
    assert!(rejected * 10 <= asked, "{rejected} of {asked} queries were rejected");
}
