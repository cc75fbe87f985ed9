//! Measures each optimization on the query that it exists for, and prints a table. See docs/design/planning.md.
//!
//!     cargo bench -p annals-query --bench optimizations [-- NAME...]

#![allow(clippy::print_stdout)]

#[path = "../tests/engine/random.rs"]
#[allow(dead_code, reason = "the tests use the rest")]
mod random;
#[path = "../tests/engine/segments.rs"]
#[allow(dead_code, reason = "the tests use the rest")]
mod segments;
#[path = "../tests/engine/optimizations/shop.rs"]
mod shop;

use std::time::{Duration, Instant};

use annals_db::{Datom, EntityId, Keyword, T, Value};
use annals_edn::Error;
use annals_query::without_optimizations;
use annals_query::{Prepared, QueryCtx, QueryLimits};

use random::Random;
use shop::{Example, Shop};

const ORDERS: usize = 400_000;
const MAX_ROWS: u64 = 100_000_000;
/// Each side runs this long, in turns with the other.
const TURN: Duration = Duration::from_millis(100);
const TURNS: usize = 3;

/// The least time of a run, after one that plans the query and fills the caches.
fn fastest(example: &Example, turn: Duration) -> Result<Duration, Error> {
    let ctx =
        QueryCtx { limits: QueryLimits { rows: MAX_ROWS, ..QueryLimits::default() }, ..QueryCtx::default() };
    let prepared = Prepared::new(&example.query, &example.args)?;
    let timed = || {
        let started = Instant::now();
        let mut rows = prepared.run(&example.args, ctx)?;
        while rows.next()?.is_some() {}
        Ok::<_, Error>(started.elapsed())
    };
    let (mut least, started) = (timed()?, Instant::now());
    while started.elapsed() + least < turn {
        least = least.min(timed()?);
    }
    Ok(least)
}

/// How many of 100 subscriptions with random inputs run again after an order of another tenant gets a total of 1.
fn invalidated(shop: &Shop, name: &str) -> usize {
    let a = shop.0.schema().attribute_of(&Keyword::new("order/total")).expect("it is declared").id;
    let change = Datom { e: EntityId(ORDERS as u64), a, v: Value::Long(1), t: T(u64::MAX), added: true };
    let examples = (0..100).flat_map(|seed| shop.examples(&mut Random(seed)));
    let is_invalidated = |example: &Example| {
        fastest(example, Duration::ZERO).expect("it is within the limits");
        example.recorder.as_ref().is_some_and(|recorder| recorder.finish().0.contains(&change.as_ref()))
    };
    examples.filter(|example| example.optimization == name).filter(is_invalidated).count()
}

fn main() {
    let wanted = Vec::from_iter(std::env::args().skip(1).filter(|argument| !argument.starts_with('-')));
    let shop = Shop::with_history(ORDERS, ORDERS / 20);
    println!("| Optimization | With (ms) | Without (ms) | Factor |\n|---|--:|--:|--:|");
    for example in &shop.examples(&mut Random(1)) {
        let name = example.optimization.as_str();
        if !wanted.is_empty() && !wanted.iter().any(|it| it == name) {
            continue;
        }
        if example.recorder.is_some() {
            let [on, off] =
                [&[][..], &[name]].map(|off| without_optimizations(off, || invalidated(&shop, name)).0);
            println!("| `{name}` | {on} of 100 run again | {off} of 100 | |");
            continue;
        }
        let time = |off: &[&str]| without_optimizations(off, || fastest(example, TURN)).0;
        let (mut on, mut off) = (Duration::MAX, Ok::<_, Error>(Duration::MAX));
        for _ in 0..TURNS {
            on = on.min(time(&[]).expect("it is within the limits"));
            off = off.and_then(|least| Ok(least.min(time(&[name])?)));
        }
        let millis = |time: Duration| format!("{:.3}", time.as_secs_f64() * 1e3);
        match off {
            Ok(off) => {
                println!("| `{name}` | {} | {} | {:.1} |", millis(on), millis(off), off.div_duration_f64(on))
            }
            Err(error) => println!("| `{name}` | {} | {} | |", millis(on), error.code().as_str()),
        }
    }
}
