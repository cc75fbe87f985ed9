//! Writes rejected records to a file of their own, and builds the command that imports it after correction.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use annals_edn::Edn;
use annals_files::Format;
use annals_files::spelling::{DayOrder, Decimal};
use clap::ValueEnum;

use super::file::ImportFile;
use super::input::MARK;
use super::stages::Names;
use crate::options::ImportArguments;
use crate::shell::{program, word};

/// Rejected records by index. The value is true if only the record's references were rejected.
pub type RejectedRecords = BTreeMap<usize, bool>;

/// Writes the rejected records next to their file, replacing the local names in `names` with entity ids. An existing
/// file is never overwritten, because the user may be editing it; an identical one is reused.
///
/// # Errors
/// The file cannot be created or written.
pub fn save(file: &ImportFile, rejected: &RejectedRecords, names: &Names) -> std::io::Result<PathBuf> {
    let mut digest = blake3::Hasher::new();
    write(&mut digest, file, rejected, names)?;
    let digest = digest.finalize();
    for number in 1.. {
        let path = path_for(file, number);
        match File::options().write(true).create_new(true).mode(0o600).open(&path) {
            Ok(created) => {
                let mut out = BufWriter::new(created);
                write(&mut out, file, rejected, names)?;
                return out.flush().map(|()| path);
            }
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            Err(_) if digest_of(&path).is_ok_and(|found| found == digest) => return Ok(path),
            Err(_) => {}
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

fn digest_of(path: &Path) -> std::io::Result<blake3::Hash> {
    let mut digest = blake3::Hasher::new();
    std::io::copy(&mut File::open(path)?, &mut digest)?;
    Ok(digest.finalize())
}

fn path_for(file: &ImportFile, number: usize) -> PathBuf {
    let name = Some(file.name()).filter(|name| !name.is_empty()).unwrap_or_else(|| "import".into());
    let is_table = file.path != Path::new("-") && file.source.sheet().is_none();
    let ending = file.unpacked.0.extension().filter(|_| is_table).map(|ending| ending.to_string_lossy());
    let ending = ending.as_deref().unwrap_or(match file.source.format {
        Format::Csv => "csv",
        Format::Json | Format::Ndjson => "ndjson",
        Format::Edn => "edn",
    });
    let number = if number == 1 { String::new() } else { format!("-{number}") };
    file.path.with_file_name(format!("{name}{MARK}{number}.{ending}"))
}

fn write(
    out: &mut impl Write,
    file: &ImportFile,
    rejected: &RejectedRecords,
    names: &Names,
) -> std::io::Result<()> {
    let source = &file.source;
    let pieces = rejected.iter().map(|(at, links_only)| {
        let is_deferred = |form: Edn| file.key_members.are_deferred(&form);
        let links_only =
            *links_only && !file.entities(false).read(*at).ok().flatten().is_some_and(is_deferred);
        let piece = source.remainder(*at, names, links_only);
        match file.plan() {
            Some(plan) => plan.plain(source, piece),
            None => piece,
        }
    });
    // The byte order mark identifies UTF-8 to spreadsheets, and overrides the --encoding of the original file.
    if source.format == Format::Csv || source.encoding != "UTF-8" {
        write!(out, "\u{feff}")?;
    }
    if let Some(header) = source.header() {
        // The line ending tells an export from other tables.
        write!(out, "{header}{}", if source.has_export_layout() { "\r\n" } else { "\n" })?;
    }
    let is_vector = source.format == Format::Edn && pieces.clone().any(|piece| piece.contains(['\n', '\r']));
    if is_vector {
        writeln!(out, "[")?;
    }
    for piece in pieces {
        // JSON strings cannot contain literal line breaks, so this changes only whitespace.
        let is_json = matches!(source.format, Format::Json | Format::Ndjson);
        let piece = if is_json { piece.replace(['\r', '\n'], " ") } else { piece };
        writeln!(out, "{piece}")?;
    }
    if is_vector { writeln!(out, "]") } else { Ok(()) }
}

/// The command that imports `rejects_file` into `target`, with the options that were used for `file`.
pub fn command(
    target: &[(&str, String)],
    arguments: &ImportArguments,
    file: &ImportFile,
    rejects_file: &Path,
) -> String {
    let mut options = target.to_vec();
    options.extend(arguments.key.clone().map(|key| ("--key", key)));
    options.extend(file.arrays().iter().map(|column| ("--array", column.clone())));
    if let Some(plan) = file.plan() {
        let links = arguments.links.iter().filter(|link| plan.has_column(&link.column));
        options.extend(links.map(|link| ("--ref", link.to_string())));
        let types = arguments.types.iter().filter(|(column, _)| plan.has_column(column));
        options.extend(types.map(|(column, value_type)| ("--type", format!("{column}={value_type}"))));
        // Make explicit what was inferred from the other records or from the original file name.
        if plan.namespace != file.name() {
            options.push(("--namespace", plan.namespace.clone()));
        }
        let decimal = plan.decimal.or(plan.mixed_numbers.then_some(Decimal::Point));
        let decimal = decimal.map(|decimal| match decimal {
            Decimal::Point => "point",
            Decimal::Comma => "comma",
        });
        let dates = plan.dates.map(|dates| match dates {
            DayOrder::DayFirst => "day-first",
            DayOrder::MonthFirst => "month-first",
        });
        options.extend(decimal.map(|decimal| ("--decimal", decimal.to_owned())));
        options.extend(dates.map(|dates| ("--dates", dates.to_owned())));
    }
    options.extend(arguments.zone.map(|zone| ("--zone", zone.to_string())));
    options.extend(arguments.nulls.iter().map(|null| ("--null", null.clone())));
    options.extend(arguments.header.map(|_| ("--header", "1".to_owned())));
    if file.source.format == Format::Json {
        // Each line is a record, even if there is only one and it contains an array of objects.
        options.push(("--records", ".".to_owned()));
    }
    if file.source.sheet().is_none() {
        let quotes = arguments.quotes.and_then(|quotes| quotes.to_possible_value());
        options.extend(quotes.map(|quotes| ("--quotes", quotes.get_name().to_owned())));
        let separator = arguments.separator.map(|separator| match separator {
            b'\t' => "tab".to_owned(),
            separator => char::from(separator).to_string(),
        });
        let format = arguments.format.and_then(|format| format.to_possible_value());
        options.extend(separator.map(|separator| ("--separator", separator)));
        options.extend(format.map(|format| ("--format", format.get_name().to_owned())));
    }
    let mut command = format!(
        "{} import {} {}",
        program(),
        word(&arguments.database),
        word(&rejects_file.display().to_string())
    );
    for (flag, value) in options {
        // A value that looks like an option must be attached with '='.
        let between = if value.starts_with('-') { '=' } else { ' ' };
        command.push_str(&format!(" {flag}{between}{}", word(&value)));
    }
    let flags = [(arguments.remove_guards, " --remove-guards"), (arguments.merge, " --merge")];
    command.extend(flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag));
    command
}

#[cfg(test)]
mod tests {
    use annals_files::{Plan, Schema};

    use super::*;
    use crate::import::input::original;

    /// An import of `text` as the command line says, and the directory of its file.
    fn imported(text: &str, options: &[&str]) -> (ImportArguments, ImportFile, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("my pets.csv");
        std::fs::write(&path, text).unwrap();
        let words = ["annals", "import", "zoo", path.to_str().unwrap()];
        let arguments = ImportArguments::of_command(words.iter().chain(options).copied());
        let reading = arguments.reading();
        let mut file = ImportFile::read(&path, &reading).unwrap();
        let plan = Plan::make(&file.source, &file.name(), &Schema::default(), &arguments.choices()).unwrap();
        file.follow(plan, &reading);
        (arguments, file, directory)
    }

    #[test]
    fn names_lead_to_the_original() {
        let cases = [
            ("pets", "pets"),
            ("pets.rejected", "pets"),
            ("pets.rejected-12", "pets"),
            ("pets.rejected-x", "pets.rejected-x"),
            ("pets.rejected.old", "pets.rejected.old"),
        ];
        for (name, expected) in cases {
            assert_eq!(original(name), expected);
        }
    }

    #[test]
    fn the_same_records_are_kept_once() {
        let (_, file, directory) = imported("Rex;5\nTom;x\n", &["--columns", "name,age"]);
        let (names, rejected) = (Names::default(), RejectedRecords::from([(1, false)]));
        let first = save(&file, &rejected, &names).unwrap();
        assert_eq!(first, directory.path().join("my pets.rejected.csv"));
        assert_eq!(std::fs::read_to_string(&first).unwrap(), "\u{feff}name;age\nTom;x\n");
        assert_eq!(save(&file, &rejected, &names).unwrap(), first);
        std::fs::write(&first, "name;age\nTom;6\n").unwrap();
        for _ in 0..2 {
            assert_eq!(
                save(&file, &rejected, &names).unwrap(),
                directory.path().join("my pets.rejected-2.csv")
            );
        }
    }

    #[test]
    fn numbers_that_other_records_explained_are_kept_with_points() {
        let (arguments, file, _directory) = imported("kg;version\n12,50;2.5\n1.234;2.5\n", &[]);
        let rejects_file = save(&file, &RejectedRecords::from([(1, false)]), &Names::default()).unwrap();
        assert_eq!(std::fs::read_to_string(&rejects_file).unwrap(), "\u{feff}kg;version\n1234;2.5\n");
        let command = command(&[], &arguments, &file, &rejects_file);
        assert!(command.ends_with(" --decimal point"), "{command}");
    }

    #[test]
    fn the_command_says_what_still_applies() {
        let options =
            ["--key", "name", "--null", "n/a", "--null", "-", "--encoding", "windows-1252", "--yes"];
        let (arguments, file, _directory) = imported("name;kg\nRex;1.234,5\nTom;n/a\n", &options);
        let command = command(
            &[("--profile", "a b.toml".to_owned())],
            &arguments,
            &file,
            Path::new("my pets.rejected.csv"),
        );
        let expected = " import zoo 'my pets.rejected.csv' --profile 'a b.toml' --key name --namespace my-pets \
                        --decimal comma --null n/a --null=-";
        assert!(command.ends_with(expected), "{command}");
    }
}
