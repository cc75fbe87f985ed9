//! Generates random query text. Many of the queries fail validation and are skipped.

use super::data::{ENTITIES, value};
use crate::random::Random;

/// A query with the arguments after the database.
pub struct Asked {
    /// up to `:where`, without the limit
    pub head: String,
    /// how many rows it wants
    pub limit: Option<usize>,
    /// whether it says in which order
    pub ordered: bool,
    /// behind it
    pub clauses: Vec<String>,
    pub args: Vec<String>,
    /// a pattern may have a variable attribute, so the result may show how attributes are declared
    pub asks_attributes: bool,
}

const VARS: [&str; 6] = ["?a", "?b", "?c", "?d", "?e", "?f"];
const ATTRIBUTES: [&str; 12] = ["u", "l", "i", "s", "k", "d", "b", "r", "m", "t", "c", "p"];

const AGGREGATES: [&str; 9] =
    ["count", "count-distinct", "min", "max", "distinct", "min 2", "max 2", "median", "sum"];

/// Closures, left and right, a union, one that negates another, one of two columns with a predicate.
const RULES: &str = "[[(near ?x ?y) [?x :m ?y]] [(near ?x ?y) [?x :r ?y]]
 [(right ?x ?y) [?x :m ?y]] [(right ?x ?y) [?x :m ?z] (right ?z ?y)]
 [(left ?x ?y) [?x :m ?y]] [(left ?x ?y) (left ?x ?z) [?z :m ?y]]
 [(both ?x ?y) (near ?x ?y)] [(both ?x ?y) (both ?x ?z) (both ?z ?y)]
 [(odd ?x ?y) (near ?x ?y)] [(odd ?x ?y) (near ?x ?z) (even ?z ?y)] [(even ?x ?y) (near ?x ?z) (odd ?z ?y)]
 [(apart ?x ?y) [?x :u] [?y :u] (not (right ?x ?y))]
 [(less ?x ?y) [?x :l ?n] [?y :l ?m] [(< ?n ?m)]]]";

const RULE_NAMES: [&str; 8] = ["near", "right", "left", "both", "odd", "even", "apart", "less"];

/// A query of one to seven clauses.
pub fn query(random: &mut Random) -> Asked {
    let (mut clauses, most) = if random.chance(50) { (shape(random), 3) } else { (Vec::new(), 5) };
    let more = random.below(most) + usize::from(clauses.is_empty());
    clauses.extend((0..more).map(|_| clause(random, 2)));
    let mut args = vec![RULES.to_owned()];
    let mut inputs = vec!["$".to_owned(), "%".to_owned()];
    // A lookup ref beside an attribute that is not known is compared as it is or resolved, as the plan has it.
    let open = clauses.iter().any(|clause| VARS.iter().any(|var| clause.contains(&format!(" {var} ?"))));
    if random.chance(25) {
        let (input, arg) = input(random, if open { 3 } else { 4 });
        inputs.push(input);
        args.push(arg);
    }
    let where_ = clauses.join(" ");
    let used: Vec<&str> = VARS
        .into_iter()
        .filter(|var| where_.contains(var) || inputs.iter().any(|input| input.contains(var)))
        .collect();
    let used = if used.is_empty() { VARS.to_vec() } else { used };
    let mut find: Vec<String> = (0..1 + random.below(3)).map(|_| random.pick(&used).to_owned()).collect();
    if random.chance(20) {
        let aggregate = random.pick(&AGGREGATES);
        find.push(format!("({aggregate} {})", random.pick(&used)));
    }
    let with = if random.chance(15) { format!(":with {}", random.pick(&used)) } else { String::new() };
    let order = if random.chance(35) { order(&find, random) } else { String::new() };
    let limit = random.chance(if order.is_empty() { 10 } else { 70 }).then(|| random.below(8));
    let offset = if random.chance(15) { format!(":offset {}", random.below(4)) } else { String::new() };
    let find = match random.below(20) {
        0 => format!("[{} ...]", find[0]),
        1 => format!("[{}]", find.join(" ")),
        2 => format!("{} .", find[0]),
        _ => find.join(" "),
    };
    let head = format!("[:find {find} {with} :in {} {order} {offset}", inputs.join(" "));
    Asked {
        head,
        limit,
        ordered: !order.is_empty(),
        asks_attributes: asks_attributes(&clauses),
        clauses,
        args,
    }
}

fn asks_attributes(clauses: &[String]) -> bool {
    let begins = |var: &str| {
        let before = VARS.iter().map(|entity| format!("[{entity} {var}"));
        before.chain([format!("[_ {var}"), format!("] {var}")]).collect::<Vec<_>>()
    };
    clauses.iter().any(|clause| VARS.iter().any(|var| begins(var).iter().any(|at| clause.contains(at))))
}

/// One or two columns to sort by.
fn order(find: &[String], random: &mut Random) -> String {
    let mut keys = String::from(":order-by");
    for _ in 0..1 + random.below(2) {
        keys = format!("{keys} {} {}", find[random.below(find.len())], random.pick(&[":asc", ":desc"]));
    }
    keys
}

/// What the planner has ways of its own for: equalities, nots that compare, prefixes, what is missing, nested queries.
fn shape(random: &mut Random) -> Vec<String> {
    let first = random.below(VARS.len());
    let var = |at: usize| VARS[(first + at) % VARS.len()];
    let (e, x, f, y, g) = (var(0), var(1), var(2), var(3), var(4));
    let a = attribute(random);
    let b = if random.chance(70) { a } else { attribute(random) };
    let (left, right) = (format!("[{e} :{a} {x}]"), format!("[{f} :{b} {y}]"));
    let pair = if random.chance(50) { format!("{x} {y}") } else { format!("{y} {x}") };
    match random.below(10) {
        0 | 1 => vec![left, right, format!("[(= {pair})]")],
        2 => {
            let other = random.pick(&["2N", "1.0", "1M", "\"a\"", ":x", "nil"]).to_owned();
            let constant = if random.chance(80) { value(a, random) } else { other };
            vec![left, format!("[(= {x} {constant})]")]
        }
        3..=5 => {
            let compared = format!("[({} {pair})]", random.pick(&["<", "<=", ">", ">="]));
            let group = attribute(random);
            match random.below(3) {
                0 => vec![left, format!("(not-join [{x}] {right} {compared})")],
                1 => vec![
                    left,
                    format!("(not-join [{x} {e}] [{e} :{group} {g}] [{f} :{group} {g}] {right} {compared})"),
                ],
                _ => vec![
                    left,
                    format!("[{e} :{group} {g}]"),
                    format!("(not-join [{x} {g}] {right} {compared} [{f} :{group} {g}])"),
                ],
            }
        }
        6 => {
            let prefix = random.pick(&["", "a", "b", "ab"]);
            vec![format!("[{e} :s {x}]"), format!("[(clojure.string/starts-with? {x} \"{prefix}\")]")]
        }
        7 => vec![left, format!("[(missing? $ {e} :{b})]")],
        _ => {
            let found = random.pick(&["(max ?v) .", "(count ?o) .", "[?v ...]", "?v .", "(min 2 ?v) ."]);
            let asked = format!("[:find {found} :in $ ?g :where [?o :{b} ?v] [?o :{a} ?g]]");
            let binding = if found == "[?v ...]" { format!("[{y} ...]") } else { y.to_owned() };
            vec![left, format!("[(q {asked} $ {x}) {binding}]")]
        }
    }
}

impl Asked {
    /// The query as text.
    pub fn text(&self) -> String {
        self.limited(self.limit)
    }

    /// The same with another limit.
    pub fn limited(&self, limit: Option<usize>) -> String {
        format!("{} :where {}]", self.head(limit), self.clauses.join(" "))
    }

    fn head(&self, limit: Option<usize>) -> String {
        limit.map_or_else(|| self.head.clone(), |limit| format!("{} :limit {limit}", self.head))
    }

    /// The same with its clauses in another order.
    pub fn ordered(&self, order: &[usize]) -> String {
        let clauses: Vec<&str> = order.iter().map(|at| self.clauses[*at].as_str()).collect();
        format!("{} :where {}]", self.head(self.limit), clauses.join(" "))
    }
}

fn input(random: &mut Random, kinds: usize) -> (String, String) {
    let var = random.pick(&VARS);
    match random.below(kinds) {
        0 => (var.to_owned(), random.below(5).to_string()),
        1 => (format!("[{var} ...]"), format!("[{} {} \"a\"]", random.below(5), random.below(5))),
        2 => (format!("[[{var} {}]]", random.pick(&VARS)), "[[1 2] [2 2] [3 \"b\"] [0 1]]".to_owned()),
        _ => (var.to_owned(), format!("[:u {}]", random.below(ENTITIES))),
    }
}

fn clause(random: &mut Random, depth: usize) -> String {
    match random.below(if depth > 0 { 22 } else { 15 }) {
        0..=10 => pattern(random),
        11 => {
            let comparison = random.pick(&["<", "<=", ">", ">=", "=", "!=", "not="]);
            format!("[({comparison} {} {})]", random.pick(&VARS), operand(random))
        }
        12 => format!(
            "[({} {}) {}]",
            random.pick(&["str", "identity", "vector"]),
            random.pick(&VARS),
            random.pick(&VARS)
        ),
        13 => format!("[(ground [{} {}]) [{} ...]]", random.below(5), random.below(5), random.pick(&VARS)),
        14..=16 => rule(random),
        17 => format!("(not {})", clauses(random, depth)),
        18 => format!("(not-join [{}] {})", head(random), clauses(random, depth)),
        19 => {
            let var = random.pick(&VARS);
            format!("(or [{var} :{}] [{var} :{} {}])", attribute(random), "l", random.below(5))
        }
        20 => format!(
            "(or-join [{}] {} (and {}))",
            head(random),
            clause(random, depth - 1),
            clauses(random, depth)
        ),
        _ => format!(
            "[(get-else $ {} :{} {}) {}]",
            random.pick(&VARS),
            random.pick(&["l", "s", "r"]),
            random.below(5),
            random.pick(&VARS)
        ),
    }
}

fn clauses(random: &mut Random, depth: usize) -> String {
    (0..1 + random.below(2)).map(|_| clause(random, depth - 1)).collect::<Vec<_>>().join(" ")
}

fn head(random: &mut Random) -> String {
    let first = random.below(VARS.len());
    match random.chance(50) {
        true => VARS[first].to_owned(),
        false => format!("{} {}", VARS[first], VARS[(first + 1) % VARS.len()]),
    }
}

fn attribute(random: &mut Random) -> &'static str {
    random.pick(&ATTRIBUTES)
}

fn pattern(random: &mut Random) -> String {
    let attribute = attribute(random);
    let entity = match random.below(10) {
        0 => "_".to_owned(),
        1 => format!("[:u {}]", random.below(ENTITIES)),
        _ => random.pick(&VARS).to_owned(),
    };
    let named = match random.below(14) {
        0 => random.pick(&VARS).to_owned(),
        _ => format!(":{attribute}"),
    };
    let v = match random.below(10) {
        0 => "_".to_owned(),
        1 | 2 => value(attribute, random),
        _ => random.pick(&VARS).to_owned(),
    };
    match random.below(12) {
        0 => format!("[{entity} {named}]"),
        1 => format!("[{entity} {named} {v} {}]", random.pick(&VARS)),
        2 => format!("[{entity} {named} {v} _ {}]", random.pick(&["true", "false", "?f"])),
        _ => format!("[{entity} {named} {v}]"),
    }
}

fn operand(random: &mut Random) -> String {
    match random.below(4) {
        0 => random.pick(&VARS).to_owned(),
        1 => "\"b\"".to_owned(),
        _ => random.below(5).to_string(),
    }
}

fn rule(random: &mut Random) -> String {
    let term = |random: &mut Random| match random.below(8) {
        0 => "_".to_owned(),
        1 => format!("[:u {}]", random.below(ENTITIES)),
        _ => random.pick(&VARS).to_owned(),
    };
    format!("({} {} {})", random.pick(&RULE_NAMES), term(random), term(random))
}
