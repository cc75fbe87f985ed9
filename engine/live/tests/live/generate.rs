//! Random subscriptions and small random transactions for the databases of [`crate::data`].

use annals_db::T;

use crate::data::{self, Domain};
use crate::queries::Asked;
use crate::random::Random;
use crate::spec::{Kind, Lens, Spec};
use crate::timeline::Timeline;

const DEFINITIONS: &str = "[
 {:db/ident :f/large :db/fn {:find [?e] :where [[?e :l ?n] [(> ?n 1)]]}}
 {:db/ident :f/member? :db/fn {:params [?e ?sub]
   :where [[?u :u ?sub] (or-join [?e ?u] [?u :m ?e] [?e :r ?u] [?e :b true] [?e :k :x] [?e :i])]}}
 {:u 0 :db/ident :the/one}]";

/// Queries for what the generators of the query engine leave out. `#U` is a value of `:u`, and `#T` is a t.
const QUERIES: [&str; 40] = [
    "[:find (pull ?e [*]) :where [?e :u]]",
    "[:find ?e (pull ?e [:l {:m [:s {:r [:i]}]}]) :where [?e :l]]",
    "[:find (pull ?e [:u {:_r [:l]} :_m]) :where [?e :u ?u] [(< ?u 7)]]",
    "[:find (pull ?e [:u {:m ...}]) :where [?e :u #U]]",
    "[:find ?n (pull ?e [(:i :limit 1) (:s :default \"none\")]) :where [?e :l ?n]]",
    "[:find ?e ?n :where [[:u #U] :m ?e] [?e :l ?n]]",
    "[:find ?e ?s :where [?e :r [:u #U]] [(get-else $ ?e :s \"none\") ?s]]",
    "[:find ?e :where [?e :m ?x] [?x :u #U]]",
    "[:find ?x ?e :where [?e :m ?x]]",
    "[:find ?e ?a ?v :where [?e :u] [?e ?a ?v]]",
    "[:find ?e ?a :where [?x :u #U] [?e ?a ?x]]",
    "[:find ?e ?n :where [?e :u] [(entity $ ?e) ?x] [(get-in ?x [:r :l]) ?n]]",
    "[:find ?e ?n :where [?e :u] [(entity $ ?e) ?x] [(get ?x :_m) ?r] [(count ?r) ?n]]",
    "[:find ?e ?v :where [?e :u] [(get-some $ ?e :l :t) [_ ?v]]]",
    "[:find ?e ?q :where [?e :l ?n] [?e :u ?u] [(< ?u 5)] [(quot 12 ?n) ?q]]",
    "[:find ?e ?n :where [?e :u] [(q [:find (count ?o) . :in $ ?e :where [?o :m ?e]] $ ?e) ?n]]",
    "[:find ?e ?u :where [(f/large) ?e] [?e :u ?u]]",
    "[:find ?e :where [?e :u] [(f/quiet? ?e)]]",
    "[:find ?e ?n :where [?e :u] [(ident $ ?e) ?n]]",
    "[:find ?a ?v :where [:the/one ?a ?v]]",
    "[:find ?e ?v :where [?e :late ?v]]",
    "[:find ?tx :where [(tx-ids $ #T nil) [?tx ...]]]",
    "[:find ?e ?a ?v ?op :where [(tx-data $ #T) [[?e ?a ?v _ ?op]]]]",
    "[:find ?e ?v ?tx :where [(tx-ids $ 1 #T) [?tx ...]] [?e :l ?v ?tx]]",
    "[:find ?e ?at :where [?e :l _ ?tx] [?tx :db/txInstant ?at]]",
    "[:find ?tx ?id :where [?tx :annals.tx/id ?id]]",
    "[:find ?e ?x :where [?e :u] (or-join [?e ?x] [?e :r ?x] [?x :m ?e])]",
    "[:find ?x :where (or-join [?x] [?x :b true] (and [?e :u #U] [?e :s ?x]))]",
    "[:find ?e :where [?e :u] (not-join [?e] [?o :r ?e] [?o :l])]",
    "[:find ?e ?n :where [?e :l ?n] [(>= ?n 1)] [(< ?n 3)]]",
    "[:find ?e ?n :where [?e :u] (optional [?e :r ?x] [?x :l ?n])]",
    "[:find ?u (count ?o) (sum ?n) :where [?e :u ?u] (optional [?o :r ?e] [?o :l ?n])]",
    "[:find ?e ?n :where [?e :u] (optional [?e :l ?n]) :order-by ?n :nil-last ?e :limit 4]",
    "[:find ?e (pull ?x [:l]) :where [?e :u] (optional [?e :r ?x])]",
    "[:find ?e :where [?e :u] (optional [?e :m ?x]) [(nil? ?x)]]",
    "[:find ?e :where [?e :u] [(ground #U) ?u] (given ?u [?e :m ?x] [?x :u ?u])]",
    "[:find ?e ?t :where [?e :l ?n] [(over (sum ?n) :order-by ?e) ?t]]",
    "[:find ?e ?x :where [?e :m ?x] [(over (row-number) :partition-by ?e :order-by ?x) ?n] [(<= ?n 1)]]",
    "[:find ?n (percentile 0.5 ?u) :where [?e :l ?n] [?e :u ?u]]",
    "[:find (pull ?e [:u {[:m :order-by [:l :desc] :limit 2] [:u]}]) :where [?e :m]]",
];

const SCOPES: [&str; 6] = [
    "[:find ?e :where [?e :u]]",
    "[:find ?e :where [?e :l ?n] [(> ?n 0)]]",
    "[:find ?e :where [?x :u #U] [?x :m ?e]]",
    "[:find ?e :where [?e :u ?u] [(< ?u 6)] [?e :l ?n] [(quot 12 ?n) ?q]]",
    "[:find ?e :limit 3 :where [?e :s]]",
    "[:find ?e :order-by ?e :desc :limit 4 :where [?e :l]]",
];

const SCOPE_PATTERNS: [&str; 5] = [
    "[:db/id {:r [:db/id :l]}]",
    "[:db/id {:m [:db/id :l {:r [:db/id :s]}]}]",
    "[:db/id {:_r [:db/id :l]}]",
    "[:db/id {:r ...}]",
    "[:db/id {(:m :limit 1) [:db/id :l]}]",
];

const PULLS: [&str; 4] = ["[*]", "[:l :s {:m [:i]}]", "[:_r {:_m [:u :k]}]", "[:u {:r 3}]"];
const POLICIES: [&str; 4] =
    ["(f/member? ?e ?claim/sub)", "f/quiet?", "(f/near? ?e [:u 3]) (= ?v 1)", "(not= ?v 2)"];
const FILTERS: [&str; 4] = ["(not= ?v 2)", "f/quiet?", "(f/near? ?e [:u 3])", "f/added?"];

/// The attributes that are changed. The last five exist only in a large database.
const CHANGED: [&str; 21] =
    ["l", "l", "l", "r", "r", "m", "m", "m", "s", "i", "k", "d", "b", "t", "c", "p", "o", "o", "q", "n", "f"];

/// A random database, with the definitions that the subscriptions here refer to.
pub fn database(entities: usize, random: &mut Random) -> (Timeline, Domain) {
    let world = data::world(entities, random);
    let mut timeline = Timeline::at(world.at.last().expect("it has a past").clone());
    timeline.commit(DEFINITIONS);
    if random.chance(50) {
        timeline.index();
    }
    (timeline, world.domain)
}

/// A query, a scope or a pull from the lists above, which is valid at some time.
pub fn listed(domain: Domain, basis: T, random: &mut Random) -> Spec {
    let mut spec = match random.below(10) {
        0 => {
            let entities = format!("[:u #U] :the/one {} [:u {}]", domain.first_id + 2, domain.entities);
            Spec::new(Kind::Pull, random.pick(&PULLS), &entities)
        }
        1..=3 => Spec::new(scope(random), random.pick(&SCOPES), ""),
        _ => Spec::query(random.pick(&QUERIES)),
    };
    let (u, t) = (domain.value("u", random), nearby(basis, random).0.to_string());
    spec.text = spec.text.replace("#U", &u).replace("#T", &t);
    spec.arguments = spec.arguments.replace("#U", &u);
    spec
}

/// A generated query as it is, without what prevents slicing, or as a scope.
pub fn generated(asked: &Asked, random: &mut Random) -> Spec {
    let (find, rest) = asked.head.split_once(" :in ").expect("a generated query has inputs");
    let inputs = rest.split(" :").next().expect("a split has a first part");
    let with = |find: &str| format!("{find} :in {inputs} :where {}]", asked.clauses.join(" "));
    let (kind, text) = match random.below(10) {
        0..=3 => (Kind::Query, asked.text()),
        4..=6 => (Kind::Query, with(find)),
        7 | 8 => (Kind::Query, with("[:find ?a (pull ?a [:l {:r [:s]}])")),
        _ => (scope(random), with("[:find ?a")),
    };
    Spec::new(kind, &text, &asked.args.join(" "))
}

fn scope(random: &mut Random) -> Kind {
    Kind::Scope(random.chance(65).then(|| random.pick(&SCOPE_PATTERNS)))
}

pub fn lens(basis: T, random: &mut Random) -> Lens {
    Lens {
        policy: random.chance(20).then(|| random.pick(&POLICIES)),
        as_of: random.chance(8).then(|| nearby(basis, random)),
        since: random.chance(8).then(|| nearby(basis, random)),
        history: random.chance(8),
        filter: random.chance(12).then(|| random.pick(&FILTERS)),
    }
}

/// A t shortly before or after `basis`.
fn nearby(basis: T, random: &mut Random) -> T {
    T(basis.0 - 4 + random.below(14) as u64)
}

/// Commits one random transaction, and returns its text.
pub fn change(timeline: &mut Timeline, domain: Domain, random: &mut Random) -> String {
    loop {
        let forms: Vec<String> = match random.chance(8) {
            true => vec![definition(domain, random)],
            false => (0..1 + random.below(3)).map(|_| fact(domain, random)).collect(),
        };
        let text = format!("[{}]", forms.join(" "));
        if timeline.try_commit(&text).is_ok() {
            return text;
        }
    }
}

fn fact(domain: Domain, random: &mut Random) -> String {
    let known = if domain.entities > data::ENTITIES { CHANGED.len() } else { CHANGED.len() - 5 };
    let (u, a) = (domain.value("u", random), random.pick(&CHANGED[..known]));
    let v = domain.value(a, random);
    match random.below(20) {
        0 => format!("[:db/retractEntity [:u {u}]]"),
        1 => format!("{{:u {} :{a} {v}}}", domain.entities + random.below(3)),
        2 => format!("{{:u {u} :late {}}}", random.below(3)),
        3..=7 => format!("[:db/retract [:u {u}] :{a}]"),
        8 => format!("[:db/retract [:u {u}] :{a} {v}]"),
        9 | 10 => format!("{{:u {u}}}"),
        _ => format!("[:db/add [:u {u}] :{a} {v}]"),
    }
}

/// A change of the schema, an ident or a function, or an excision.
fn definition(domain: Domain, random: &mut Random) -> String {
    let (u, n) = (domain.value("u", random), random.below(4));
    match random.below(8) {
        0 => format!("{{:db/ident :f/large :db/fn {{:find [?e] :where [[?e :l ?n] [(> ?n {n})]]}}}}"),
        1 => format!("{{:db/ident :f/quiet? :db/fn {{:params [?e] :where [(not [?e :l {n}])]}}}}"),
        2 => format!("{{:db/ident :{} :db/index {}}}", random.pick(&["l", "s", "i"]), n > 1),
        3 => format!("{{:db/ident :s :db/cardinality :db.cardinality/{}}}", random.pick(&["one", "many"])),
        4 => "{:db/ident :late :db/valueType :db.type/long :db/cardinality :db.cardinality/one}".to_owned(),
        5 => format!("{{:u {u} :db/ident :name/n{n}}}"),
        6 => format!("{{:db/excise [:u {u}]}}"),
        _ => format!("{{:db/excise [:u {u}] :db.excise/attrs [:l :m]}}"),
    }
}
