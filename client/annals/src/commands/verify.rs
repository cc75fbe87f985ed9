//! `annals verify`: reads a whole store and, with `--repair`, replaces missing or corrupt files.

use std::path::Path;
use std::process::ExitCode;

use annals_client::{Code, Error, Kind};
use annals_db::segment::Hash;
use annals_store::{Location, Store};
use indicatif::HumanBytes;

use super::backup::{blocking, progress};
use super::origin::{CLUSTER, Origin, flawed_tails};
use crate::args::VerifyArguments;
use crate::backup;
use crate::commands::Outcome;
use crate::output::{line, note};

/// What one pass over a store has found.
#[derive(Default)]
struct Findings {
    /// that are right
    segments: u64,
    bytes: u64,
    flaws: Vec<String>,
    roots: Vec<Hash>,
    damaged: Vec<Hash>,
}

pub async fn run(profile: Option<&Path>, arguments: VerifyArguments) -> Outcome {
    let parse = if arguments.repair { backup::destination } else { Location::from_argument };
    let folder = parse(&arguments.folder)?;
    let mut findings = examine(&folder).await?;
    let found = findings.flaws.len();
    findings.flaws.iter().for_each(note);
    if arguments.repair && found > 0 {
        let store = backup::open(&folder)?;
        blocking(move || store.mend_names()).await?;
        match Origin::open(profile, arguments.from.as_deref().unwrap_or(CLUSTER)) {
            Ok(origin) => mend(&origin, &folder, findings).await?,
            // Names are mended without one.
            Err(error) => note(format_args!("cannot fetch missing files: {}", error.message())),
        }
        findings = examine(&folder).await?;
        findings.flaws.iter().for_each(|flaw| note(format_args!("not repaired: {flaw}")));
    }
    let left = findings.flaws.len();
    let right = format!("{} segments, {} are right", findings.segments, HumanBytes(findings.bytes));
    let mended = if found > left { format!(", {} of them mended", found - left) } else { String::new() };
    line(if found == 0 { right } else { format!("{right}; {found} were missing or damaged{mended}") })?;
    Ok(if left == 0 { ExitCode::SUCCESS } else { ExitCode::from(Kind::Fault.exit_code()) })
}

async fn examine(place: &Location) -> Result<Findings, Error> {
    let store = backup::open(place)?;
    blocking(move || {
        let mut findings = Findings::default();
        let named =
            store.verify_names()?.into_iter().chain(flawed_tails(&store)?.into_iter().map(|(_, flaw)| flaw));
        findings.flaws.extend(named.map(|flaw| flaw.message().to_owned()));
        findings.read_roots(&store)?;
        let bar = progress();
        let flawed = |hash: &Hash, error: &Error| {
            findings.flaws.push(format!("{hash}: {}", error.message()));
            findings.damaged.extend((error.code() == Code::DataLoss).then_some(*hash));
        };
        (findings.segments, findings.bytes) =
            store.verify_telling(&findings.roots, |bytes| bar.inc(bytes), flawed)?;
        Ok(findings)
    })
    .await
}

impl Findings {
    fn read_roots(&mut self, store: &Store) -> Result<(), Error> {
        for listed in store.databases()? {
            for number in listed.numbers {
                match store.root(listed.incarnation, number) {
                    Err(error) if error.code() == Code::DataLoss => {
                        self.flaws.push(error.message().to_owned())
                    }
                    root => self.roots.extend(root?),
                }
            }
        }
        Ok(())
    }
}

async fn mend(
    origin: &Origin,
    place: &Location,
    Findings { damaged, roots, .. }: Findings,
) -> Result<(), Error> {
    let bar = progress();
    let told = bar.clone();
    let store = backup::open_beside(place, origin.segments()?, move |bytes| told.inc(bytes))?;
    blocking(move || {
        damaged.iter().try_for_each(|hash| store.set_aside(hash))?;
        roots.into_iter().try_for_each(|root| match store.fill(root, true) {
            // What nobody has any more is told afterwards.
            Err(error) if error.code() == Code::SegmentUnavailable => Ok(()),
            filled => filled,
        })
    })
    .await?;
    drop(bar);
    origin.mend_ends(place).await
}
