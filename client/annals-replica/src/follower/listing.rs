//! The databases of a published store, as its file `listing` describes them (docs/format.md §11).

use std::collections::BTreeMap;

use annals_db::layout::{self, LISTING, Piece, ROOTS, TAILS};
use annals_db::{Incarnation, Result};
use annals_edn::{Code, Error};

use super::files::Files;

const FORMAT: &str = "format";
const LOST: &str = "lost";

/// One database that has a root.
pub(super) struct ListedDatabase {
    pub(super) incarnation: Incarnation,
    /// the number of its newest root
    pub(super) root: u64,
    pub(super) pieces: Vec<Piece>,
    /// its name, or else its incarnation
    name: String,
    /// the root and tail files of it that the store has lost
    pub(super) lost: Vec<String>,
}

/// The databases whose name or incarnation is `wanted`, of which there is at least one. If `wanted` is empty, the store
/// must have only one name.
pub(super) fn find(files: &mut Files, wanted: &str) -> Result<Vec<ListedDatabase>> {
    let mut databases = read(files)?;
    let mut names: Vec<String> = databases.iter().map(|database| database.name.clone()).collect();
    names.sort();
    names.dedup();
    let hint = format!("specify one of these databases: {}", names.join(", "));
    if wanted.is_empty() && names.len() > 1 {
        return Err(Error::new(Code::InvalidArgument, "the store has several databases").hint(hint));
    }
    databases.retain(|one| wanted.is_empty() || one.name == wanted || one.incarnation.to_hex() == wanted);
    match (databases.is_empty(), names.is_empty()) {
        (false, _) => Ok(databases),
        (true, true) => Err(Error::new(Code::DbNotFound, "the store has no databases")),
        (true, false) => {
            Err(Error::new(Code::DbNotFound, format!("the store has no database '{wanted}'")).hint(hint))
        }
    }
}

fn read(files: &mut Files) -> Result<Vec<ListedDatabase>> {
    let text = files.optional(LISTING)?.ok_or_else(|| {
        Error::new(
            Code::Config,
            format!("the store has no file '{LISTING}', which is required on a web server"),
        )
        .hint("check the URL; 'annals backup', 'annals clone' and 'annals follow' write this file")
    })?;
    let listed: Vec<&str> = layout::listed(&text)?.collect();
    let lost = if listed.contains(&LOST) { files.optional(LOST)?.unwrap_or_default() } else { String::new() };
    let mut roots = BTreeMap::new();
    for (incarnation, number) in in_folder(listed.iter().copied(), ROOTS) {
        let newest: &mut u64 = roots.entry(incarnation.0).or_default();
        *newest = number.parse().unwrap_or(0).max(*newest);
    }
    let database = |(incarnation, root)| {
        let incarnation = Incarnation(incarnation);
        let tails = in_folder(listed.iter().copied(), TAILS).filter(|(of, _)| *of == incarnation);
        let is_its = |file: &&str| layout::parts(file).is_some_and(|(of, _)| of == incarnation);
        Ok(ListedDatabase {
            incarnation,
            root,
            pieces: tails.filter_map(|(_, name)| Piece::named(name)).collect(),
            name: name(files, &listed, incarnation)?,
            lost: lost.lines().filter(is_its).map(str::to_owned).collect(),
        })
    };
    roots.into_iter().map(database).collect()
}

/// Fails if the store has a format that this version cannot read. Requests the listing in the same round.
pub(super) fn check_format(files: &mut Files) -> Result<()> {
    files.require([FORMAT, LISTING].map(str::to_owned))?;
    files.optional(FORMAT)?.map_or(Ok(()), |format| layout::check_format("the store", &format))
}

fn in_folder<'a>(
    files: impl Iterator<Item = &'a str>,
    folder: &'static str,
) -> impl Iterator<Item = (Incarnation, &'a str)> {
    files.filter(move |file| file.starts_with(folder)).filter_map(layout::parts)
}

/// The name of a database. The listing usually repeats it, which saves a request.
fn name(files: &mut Files, listed: &[&str], incarnation: Incarnation) -> Result<String> {
    let file = layout::name(incarnation);
    let repeated = |name: &&str| Some(name.strip_prefix(file.as_str())?.strip_prefix('.')?.to_owned());
    let repeated: Vec<String> = listed.iter().filter_map(repeated).collect();
    match &repeated[..] {
        [name] => Ok(name.clone()),
        _ => Ok(files.optional(&file)?.unwrap_or_else(|| incarnation.to_hex())),
    }
}
