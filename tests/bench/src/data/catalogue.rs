//! A catalogue of releases as files of entity maps, in the order of import.

use std::path::Path;

use annals_edn::{Edn, Forms, Node};
use anyhow::{Context, Result};

use super::{Data, Origin, shared, text};
use crate::generate;

/// The shared files, in the order of import.
const FILES: [&str; 9] = [
    "schema",
    "enums",
    "super-enums",
    "artists",
    "areleases",
    "areleases-artists",
    "labels",
    "releases",
    "releases-artists",
];
/// Datoms that are generated where the shared files are not there.
const DATOMS: u64 = 237_000;
/// Attributes that get an index beside those that the schema gives one: the queries look them up by value.
const INDEXED: [&str; 8] = [
    "artist/name",
    "artist/sortName",
    "artist/startYear",
    "label/name",
    "release/name",
    "release/year",
    "abstractRelease/name",
    "script/name",
];

/// The files and the names that are asked about.
pub struct Catalogue {
    /// name and text
    pub files: Vec<(String, String)>,
    /// An artist with releases, where the queries' own artists are unknown.
    pub artist: Option<String>,
    /// A label with releases, where the queries' own label is unknown.
    pub label: Option<String>,
}

impl Catalogue {}

/// The catalogue.
///
/// # Errors
/// A file that cannot be read.
pub fn catalogue() -> Result<Data<Catalogue>> {
    let Some(folder) = shared("mbrainz") else { return generated() };
    let read = |name: &str| Ok((name.to_string(), text(&folder.join(format!("{name}.edn")))?));
    let files = FILES.iter().map(|name| read(name)).collect::<Result<_>>()?;
    Ok(Data { set: indexed(Catalogue { files, artist: None, label: None })?, origin: Origin::Shared })
}

fn generated() -> Result<Data<Catalogue>> {
    let scratch = tempfile::tempdir()?;
    let paths = generate::write(scratch.path(), DATOMS, generate::SEED)?;
    let read = |path: &Path| -> Result<(String, String)> {
        let name = path.file_stem().context("a file has a name")?.to_string_lossy();
        Ok((name.into_owned(), text(path)?))
    };
    let files: Vec<(String, String)> = paths.iter().map(|path| read(path)).collect::<Result<_>>()?;
    let artist = first(&files, "artists", "artist/name")?;
    let label = first(&files, "labels", "label/name")?;
    Ok(Data { set: indexed(Catalogue { files, artist, label })?, origin: Origin::Generated })
}

/// What the first map of a file says of `attribute`.
fn first(files: &[(String, String)], file: &str, attribute: &str) -> Result<Option<String>> {
    let (_, text) = files.iter().find(|(name, _)| name == file).context("a file is missing")?;
    let form = Forms::new(text).next().transpose()?.context("a file is empty")?;
    Ok(form.get(attribute).and_then(Edn::as_str).map(str::to_owned))
}

/// Adds `:db/index true` to the schema's lines, as the other systems are given it.
fn indexed(mut catalogue: Catalogue) -> Result<Catalogue> {
    let (_, schema) = catalogue.files.first_mut().context("the schema comes first")?;
    let mut lines = String::new();
    for form in Forms::new(schema) {
        let form = with_index(form?);
        annals_edn::write(&mut lines, &form);
        lines.push('\n');
    }
    *schema = lines;
    Ok(catalogue)
}

fn with_index(form: Edn) -> Edn {
    let ident = form.get("db/ident").and_then(Edn::as_keyword);
    if !ident.is_some_and(|ident| INDEXED.contains(&ident.as_str())) || form.get("db/index").is_some() {
        return form;
    }
    let Node::Map(mut entries) = form.node else { return form };
    entries.push((Edn::keyword("db/index"), Edn::bool(true)));
    Edn::new(Node::Map(entries))
}
