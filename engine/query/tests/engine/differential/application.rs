//! Generates well-typed queries of the shapes that applications write, for which the planner has special strategies:
//! cycles, range joins, pages, latest per group, disjunctions and reports.

use super::data::Domain;
use super::queries::Asked;
use crate::random::Random;

const COMPARISONS: [&str; 4] = ["<", "<=", ">", ">="];
const EDGES: [&str; 5] = ["m", "o", "o", "o", "r"];
const NUMBERS: [&str; 6] = ["l", "l", "i", "u", "d", "c"];
/// Attributes with few values, which are used for groups and equality filters.
const CATEGORIES: [&str; 5] = ["l", "s", "k", "b", "r"];
/// Every value type.
const ORDERED: [&str; 18] =
    ["u", "l", "l", "i", "s", "k", "d", "d", "b", "r", "t", "t", "c", "p", "q", "g", "n", "f"];

/// A query under construction. `?a` is its main entity.
struct Draft<'a> {
    random: &'a mut Random,
    domain: Domain,
    clauses: Vec<String>,
    /// the binding and the argument of each input
    inputs: Vec<(String, String)>,
    /// the variables that `:find` may use
    vars: Vec<String>,
    /// the sort keys that its conditions are written for, each with its direction
    order: Vec<(String, &'static str)>,
    aggregates: Vec<String>,
}

/// A random query on a database of `domain`.
pub fn query(domain: Domain, random: &mut Random) -> Asked {
    let (clauses, inputs, vars, order, aggregates) = Default::default();
    let mut draft = Draft { random, domain, clauses, inputs, vars, order, aggregates };
    match draft.random.below(14) {
        0..=3 => draft.cycle(),
        4..=6 => draft.range_join(),
        7..=10 => draft.page(),
        11 => draft.latest(),
        12 => draft.disjunction(),
        _ => draft.report(),
    }
    (0..draft.random.below(3)).for_each(|_| draft.extra());
    draft.finish()
}

impl Draft<'_> {
    fn cycle(&mut self) {
        let nodes = &["?a", "?b", "?c", "?d"][..2 + self.random.below(3)];
        self.vars.extend(nodes.iter().map(|node| (*node).to_owned()));
        if nodes.len() == 4 || self.random.chance(30) {
            self.anchor("?a");
        }
        (0..nodes.len()).for_each(|at| self.edge(nodes[at], nodes[(at + 1) % nodes.len()]));
        for _ in 0..self.random.below(3) {
            let (x, y) = (self.random.pick(nodes), self.random.pick(nodes));
            let entity = self.domain.value("r", self.random);
            match self.random.below(7) {
                0 | 1 => self.edge(x, y),
                2 => self.edge(x, &entity),
                3 => self.clauses.push(format!("(not [{x} :m {y}])")),
                4 => self.bound(x, "r"),
                _ if x == y => {}
                _ => self.compare(x, y),
            }
        }
    }

    fn range_join(&mut self) {
        let attribute = self.random.pick(&ORDERED);
        let mixed = if self.random.chance(70) { &NUMBERS[..] } else { &ORDERED[..] };
        let other = if self.random.chance(70) { attribute } else { self.random.pick(mixed) };
        if self.random.chance(50) {
            self.anchor("?a");
        }
        let (x, y) = (self.fetch("?a", other), self.fresh());
        let rest = self.random.pick(&["", "", "", "", " ?tx", " _ true"]);
        self.clauses.push(format!("[?b :{attribute} {y}{rest}]"));
        self.vars.extend(["?a".to_owned(), "?b".to_owned()]);
        self.compare(&x, &y);
        match self.random.below(4) {
            0 => self.bound(&y, attribute),
            1 => {
                let end = self.fetch("?a", attribute);
                self.compare(&y, &end);
            }
            2 if other == "l" && self.random.chance(50) => {
                let end = self.quotient(&x);
                self.compare(&y, &end);
            }
            2 if NUMBERS.contains(&other) => {
                let (end, width) = (self.fresh(), self.random.pick(&["2", "-2", "1.5", "0.50M"]));
                self.clauses.push(format!("[(+ {x} {width}) {end}]"));
                self.compare(&y, &end);
            }
            _ => {}
        }
    }

    /// The first rows in the order of an attribute or of the entity, often after a cursor.
    fn page(&mut self) {
        let attribute = self.random.pick(&ORDERED);
        let (x, direction) = (self.fetch("?a", attribute), self.random.pick(&[":asc", ":desc"]));
        self.vars.push("?a".to_owned());
        let tie = if self.random.chance(80) { direction } else { self.random.pick(&[":asc", ":desc"]) };
        self.order = match self.random.below(6) {
            0 => vec![("?a".to_owned(), direction)],
            1 | 2 => vec![(x.clone(), direction)],
            _ => vec![(x.clone(), direction), ("?a".to_owned(), tie)],
        };
        match self.random.below(4) {
            0 | 1 => self.keyset(&x, attribute),
            2 => self.bound(&x, attribute),
            _ => {}
        }
    }

    /// Keeps the rows before or after a cursor of a value and an entity.
    fn keyset(&mut self, x: &str, attribute: &str) {
        let (value, entity) = (self.operand(attribute), self.operand("r"));
        let strict = self.random.pick(&["<", ">"]);
        let tie = if self.random.chance(70) { strict } else { self.random.pick(&COMPARISONS) };
        let (past, later) = (format!("[({strict} {x} {value})]"), format!("[({tie} ?a {entity})]"));
        match self.random.below(4) {
            0 | 1 => self.or(&[past, format!("(and [(= {x} {value})] {later})")]),
            2 => {
                self.clauses.push(format!("[({strict}= {x} {value})]"));
                self.or(&[past, later]);
            }
            _ => {
                let tuple = self.random.pick(&["tuple", "vector"]);
                self.clauses.push(format!("[({tuple} {x} ?a) ?key] [({tuple} {value} {entity}) ?cursor]"));
                self.clauses.push(format!("[({tie} ?key ?cursor)]"));
            }
        }
    }

    fn latest(&mut self) {
        let (group, attribute) = (self.random.pick(&CATEGORIES), self.random.pick(&ORDERED));
        let (g, x) = (self.fetch("?a", group), self.fetch("?a", attribute));
        self.vars.push("?a".to_owned());
        let (than, tie) = (self.random.pick(&COMPARISONS), self.random.pick(&COMPARISONS));
        let (other, beyond) =
            (format!("[?o :{group} {g}] [?o :{attribute} ?w]"), format!("[({than} ?w {x})]"));
        let test = match self.random.below(7) {
            0 => beyond,
            1 => format!("{beyond} [(!= ?o ?a)]"),
            2 => format!("(or-join [?w {x} ?o ?a] {beyond} (and [(= ?w {x})] [({tie} ?o ?a)]))"),
            3 => format!("[(tuple ?w ?o) ?k1] [(tuple {x} ?a) ?k2] [({than} ?k1 ?k2)]"),
            4 => format!("[(compare ?w {x}) ?sign] [({than} ?sign 0)]"),
            5 => format!("{beyond} {}", self.literal_filter("?o")),
            _ => {
                let extreme = self.random.pick(&["min", "max"]);
                let nested = format!("[:find ({extreme} ?w) . :in $ {g} :where {other}]");
                return self.clauses.push(format!("[(q {nested} $ {g}) {x}]"));
            }
        };
        let entity = if test.contains("?a") { "?a" } else { "" };
        self.clauses.push(format!("(not-join [{g} {x} {entity}] {other} {test})"));
    }

    /// An `or` of predicates, or of branches that repeat patterns on one entity or on two joined ones.
    fn disjunction(&mut self) {
        let (first, second) = (self.random.pick(&ORDERED), self.random.pick(&ORDERED));
        let other = self.random.pick(&["?a", "?b"]);
        self.vars.extend(["?a".to_owned(), other.to_owned()]);
        if other == "?b" {
            self.edge("?a", "?b");
        }
        let is_outside = self.random.chance(50);
        let (x, y) = match is_outside {
            true => (self.fetch("?a", first), self.fetch(other, second)),
            false => ("?w".to_owned(), "?z".to_owned()),
        };
        let mut branches = Vec::new();
        for _ in 0..2 + self.random.below(2) {
            let mut parts = vec![self.predicate(&x, first)];
            parts.extend((!is_outside).then(|| format!("[?a :{first} {x}]")));
            if self.random.chance(70) {
                parts.push(self.predicate(&y, second));
                parts.extend((!is_outside).then(|| format!("[{other} :{second} {y}]")));
            }
            if self.random.chance(30) {
                parts.push(self.literal_filter(other));
            }
            branches.push(format!("(and {})", parts.join(" ")));
        }
        self.or(&branches);
    }

    /// Several aggregates by group, a filter on an aggregate, or a count that includes entities without a match.
    fn report(&mut self) {
        let (amount, group) = (self.random.pick(&NUMBERS), self.random.pick(&CATEGORIES));
        let x = self.fetch("?a", amount);
        match self.random.below(4) {
            0 => {
                let nested = format!("[:find ?k (count ?o) :where [?o :{group} ?k]]");
                let (g, count) = (self.fetch("?a", group), self.fresh());
                self.clauses.push(format!("[(q {nested} $) [[{g} {count}]]]"));
                self.bound(&count, "l");
            }
            1 => {
                let (edge, count) = (self.random.pick(&EDGES), self.fresh());
                let nested = format!("[:find (count ?o) . :in $ ?a :where [?o :{edge} ?a]]");
                self.clauses.push(format!("(not-join [?a] [_ :{edge} ?a] [?a :b true])"));
                self.clauses.push(format!("[(q {nested} $ ?a) {count}]"));
            }
            _ => {
                self.vars.clear();
                self.fetch("?a", group);
                for _ in 0..1 + self.random.below(4) {
                    let aggregate =
                        self.random.pick(&["sum", "avg", "min", "max", "count", "count-distinct"]);
                    self.aggregates.push(format!("({aggregate} {x})"));
                }
            }
        }
    }

    /// Adds a displayed column, a filter or a join to the main entity.
    fn extra(&mut self) {
        let attribute = self.random.pick(&ORDERED);
        match self.random.below(9) {
            8 => {
                let x = self.fetch("?a", "l");
                self.quotient(&x);
            }
            0..=2 => drop(self.fetch("?a", attribute)),
            3 => {
                let x = self.fetch("?a", attribute);
                self.bound(&x, attribute);
            }
            4 => {
                let filter = self.literal_filter("?a");
                self.clauses.push(if self.random.chance(70) { filter } else { format!("(not {filter})") });
            }
            5 => {
                let x = self.fresh();
                self.clauses.push(format!("[(get-else $ ?a :s \"none\") {x}]"));
            }
            choice => {
                let neighbor = self.fresh();
                self.edge("?a", &neighbor);
                if choice == 6 { self.anchor(&neighbor) } else { drop(self.fetch(&neighbor, attribute)) }
            }
        }
    }

    /// Restricts `entity` to one or several that are found by their unique value.
    fn anchor(&mut self, entity: &str) {
        let numbers: Vec<String> = (0..12).map(|_| self.domain.value("u", self.random)).collect();
        let var = format!("?in{}", self.inputs.len());
        let number = match self.random.chance(70) {
            true => self.parameter(numbers[0].clone()),
            false => {
                self.inputs.push((format!("[{var} ...]"), format!("[{}]", numbers.join(" "))));
                var
            }
        };
        self.clauses.push(format!("[{entity} :u {number}]"));
    }

    fn edge(&mut self, x: &str, y: &str) {
        let (x, y) = if self.random.chance(65) { (x, y) } else { (y, x) };
        self.clauses.push(format!("[{x} :{} {y}]", self.random.pick(&EDGES)));
    }

    /// Binds a new variable to the values of an attribute.
    fn fetch(&mut self, entity: &str, attribute: &str) -> String {
        let var = self.fresh();
        self.clauses.push(format!("[{entity} :{attribute} {var}]"));
        var
    }

    /// Binds a new variable by a call that fails if the long `x` is zero.
    fn quotient(&mut self, x: &str) -> String {
        let var = self.fresh();
        self.clauses.push(format!("[(quot 12 {x}) {var}]"));
        var
    }

    /// A new variable that `:find` may use.
    fn fresh(&mut self) -> String {
        let var = format!("?v{}n{}", self.clauses.len(), self.vars.len());
        self.vars.push(var.clone());
        var
    }

    fn compare(&mut self, x: &str, y: &str) {
        self.clauses.push(format!("[({} {x} {y})]", self.random.pick(&COMPARISONS)));
    }

    /// Compares `x` with a constant, an input, or a value that is computed from one.
    fn bound(&mut self, x: &str, attribute: &str) {
        let mut limit = self.operand(attribute);
        if self.random.chance(40) {
            let computed = format!("?limit{}", self.clauses.len());
            let is_number = limit.parse::<f64>().is_ok() || NUMBERS.contains(&attribute);
            let call = if is_number { self.random.pick(&["+ 1", "- 4", "* 0.5", "inc"]) } else { "identity" };
            self.clauses.push(format!("[({call} {limit}) {computed}]"));
            limit = computed;
        }
        if self.random.chance(70) { self.compare(x, &limit) } else { self.compare(&limit, x) }
    }

    fn predicate(&mut self, x: &str, attribute: &str) -> String {
        let operand = self.operand(attribute);
        format!("[({} {x} {operand})]", self.random.pick(&["<", "<=", ">", ">=", "=", "=", "!="]))
    }

    fn literal_filter(&mut self, entity: &str) -> String {
        let attribute = self.random.pick(&CATEGORIES);
        format!("[{entity} :{attribute} {}]", self.domain.value(attribute, self.random))
    }

    /// A value to compare those of `attribute` with. A few have another type.
    fn operand(&mut self, attribute: &str) -> String {
        let attribute = match self.random.below(20) {
            0 => self.random.pick(&ORDERED),
            1..=3 if NUMBERS.contains(&attribute) => self.random.pick(&NUMBERS),
            _ => attribute,
        };
        let text = match attribute {
            "r" => (self.domain.first_id + self.random.below(self.domain.entities) as u64).to_string(),
            "q" if self.random.chance(30) => format!("[{}]", self.domain.value("l", self.random)),
            _ => self.domain.value(attribute, self.random),
        };
        self.parameter(text)
    }

    /// `text` as a literal or as an input.
    fn parameter(&mut self, text: String) -> String {
        if self.random.chance(40) {
            return text;
        }
        let var = format!("?in{}", self.inputs.len());
        self.inputs.push((var.clone(), text));
        var
    }

    /// Adds the disjunction of `branches`, joined on the outer variables that they mention.
    fn or(&mut self, branches: &[String]) {
        let text = branches.join(" ");
        let words = text.split([' ', '(', ')', '[', ']']);
        let mut join: Vec<&str> = words.filter(|word| word.starts_with('?')).collect();
        join.retain(|var| !["?w", "?z"].contains(var));
        join.sort_unstable();
        join.dedup();
        self.clauses.push(format!("(or-join [{}] {text})", join.join(" ")));
    }

    /// The elements of `:find`: the sort keys, some other variables, and the aggregates.
    fn find(&mut self) -> Vec<String> {
        let mut find: Vec<String> = self.order.iter().map(|(var, _)| var.clone()).collect();
        let first = self.random.below(self.vars.len());
        self.vars.rotate_left(first);
        if self.aggregates.is_empty() && self.order.is_empty() && self.random.chance(30) {
            self.aggregates.push(format!("(count {})", self.vars.remove(0)));
        }
        let percent = if self.aggregates.is_empty() { 70 } else { 30 };
        for var in &self.vars {
            let is_needed = find.is_empty() && self.aggregates.is_empty();
            if !find.contains(var) && (is_needed || self.random.chance(percent)) {
                find.insert(self.random.below(find.len() + 1), var.clone());
            }
        }
        find.extend(self.aggregates.iter().cloned());
        find
    }

    fn finish(mut self) -> Asked {
        let find = self.find();
        if self.order.is_empty() && self.random.chance(50) {
            let key = find[self.random.below(find.len())].clone();
            self.order.push((key, self.random.pick(&[":asc", ":desc"])));
        }
        let (ordered, mut head) = (!self.order.is_empty(), format!("[:find {}", find.join(" ")));
        if !self.aggregates.is_empty() && !head.contains("?a") && self.random.chance(70) {
            head.push_str(" :with ?a");
        }
        let (bindings, args): (Vec<String>, Vec<String>) = self.inputs.into_iter().unzip();
        head = format!("{head} :in $ % {} {}", bindings.join(" "), if ordered { ":order-by" } else { "" });
        for (key, direction) in &self.order {
            head = format!("{head} {key} {direction}");
        }
        if self.random.chance(20) {
            head = format!("{head} :offset {}", self.random.below(6));
        }
        let limit = self.random.chance(if ordered { 85 } else { 15 }).then(|| 1 + self.random.below(8));
        let args = std::iter::once("[]".to_owned()).chain(args).collect();
        Asked { head, limit, ordered, clauses: self.clauses, args, asks_attributes: false }
    }
}
