//! `annals export`.

use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::ExitCode;

use annals_client::internal::db_at_level;
use annals_client::{Client, Edn};
use annals_edn::counted;
use annals_edn::{Error, Keyword};
use annals_files::{Attribute, Type};
use annals_operations::export::draft::Draft;
use annals_operations::export::entities::{Entities, Entity};
use annals_operations::export::idents::{Idents, Resolved, Scope};
use annals_operations::export::omissions::{Omission, Omissions};
use annals_operations::export::reader::Reader;
use annals_operations::export::references::{References, is_system, is_users};
use annals_operations::export::snapshot::Snapshot;
use annals_operations::export::write::Writer;
use annals_operations::export::{format, history, schema};
use annals_operations::failure::Failure;
use annals_operations::formats::parquet;
use annals_operations::policy::has_policy;
use annals_operations::report::Progress;

use crate::args::{ExportArguments, FileFormat};
use crate::commands::Outcome;
use crate::interrupt::on_interrupt;
use crate::output::escape::Escaping;
use crate::output::note;

/// The time limit of one pass over the log. Servers allow no more by default.
const HISTORY_TIMEOUT_MS: u32 = 3_600_000;
const POLICY_WARNING: &str =
    "warning: not exported: the bodies of functions, and the facts that your policy hides";

/// An export in progress.
struct Export<'a> {
    arguments: &'a ExportArguments,
    /// Reads at `t`, regardless of concurrent commits.
    reader: Reader<'a>,
    t: u64,
    /// The user-defined attributes that are exported.
    attributes: Vec<(Attribute, Edn)>,
    count: u64,
}

pub async fn run(client: &Client, arguments: &ExportArguments) -> Outcome {
    let format = format::choose(arguments)?.importable();
    let db = db_at_level(client, &arguments.database).await?;
    let (t, reader) =
        (db.basis_t(), Reader { client, database: &arguments.database, read: db.read().clone() });
    if arguments.history {
        return export_history(reader, arguments, t).await;
    }
    let idents = Idents::read(&reader, Scope::All).await?;
    let all = schema::declared(&reader, &idents).await?;
    let attributes = all.iter().filter(|(attribute, _)| is_wanted(arguments, attribute)).cloned().collect();
    let mut export = Export { arguments, reader, t, attributes, count: 0 };
    let (out, draft) = open(arguments, format.is_none())?;
    let is_output = arguments.file == Path::new("-");
    let bar = (!is_output).then(|| Progress::start(None, "{spinner} {pos} entities{pace}", String::new()));
    let warnings = match format {
        Some(format) => export.records(format, &all, &idents, out, bar.as_ref()).await?,
        None => export.parquet(out, bar.as_ref()).await?,
    };
    if let Some(draft) = draft {
        draft.finish()?;
    }
    drop(bar);
    warnings.into_iter().for_each(note);
    if has_policy(client, &arguments.database).await {
        note(POLICY_WARNING);
    }
    if !is_output {
        let entities = counted(export.count, "entity");
        note(format_args!("exported {entities} as of t {t} to {}", arguments.file.display()));
    }
    Ok(ExitCode::SUCCESS)
}

/// Exports the transactions up to `t`.
async fn export_history(mut reader: Reader<'_>, arguments: &ExportArguments, t: u64) -> Outcome {
    reader.read.options.timeout_ms = HISTORY_TIMEOUT_MS;
    let has_policy = has_policy(reader.client, reader.database).await;
    let (out, draft) = open(arguments, false)?;
    let is_output = arguments.file == Path::new("-");
    let bar = (!is_output).then(|| Progress::start(Some(2 * t), "{wide_bar} {percent}%", String::new()));
    let (out, advance) = (BufWriter::with_capacity(1 << 16, out), || bar.iter().for_each(|bar| bar.inc(1)));
    let warnings = history::write(&reader, has_policy, out, advance).await?;
    draft.map(Draft::finish).transpose()?;
    drop(bar);
    warnings.into_iter().chain(has_policy.then(|| POLICY_WARNING.to_owned())).for_each(note);
    if !is_output {
        note(format_args!("exported {} to {}", counted(t, "transaction"), arguments.file.display()));
    }
    Ok(ExitCode::SUCCESS)
}

fn is_wanted(arguments: &ExportArguments, attribute: &Attribute) -> bool {
    let namespace = attribute.ident.namespace();
    arguments.only.is_empty() || arguments.only.iter().any(|wanted| namespace == Some(wanted))
}

/// Opens standard output or the file. A terminal gets escaped text, and no binary data.
fn open(
    arguments: &ExportArguments,
    is_binary: bool,
) -> Result<(Box<dyn Write + Send>, Option<Draft>), Error> {
    if arguments.file == Path::new("-") {
        if is_binary {
            parquet::check_output(&std::io::stdout())?;
        }
        return Ok((Box::new(Escaping::on_terminal(std::io::stdout())), None));
    }
    let (file, draft) = Draft::create(&arguments.file, arguments.force)?;
    if is_binary {
        parquet::check_output(&file)?;
    }
    if let Some(draft) = &draft {
        let aside = draft.aside.clone();
        on_interrupt(move || drop(std::fs::remove_file(aside)));
    }
    Ok((Box::new(Escaping::on_terminal(file)), draft))
}

impl Export<'_> {
    /// Writes a file that can be imported, and returns the warnings about what it omits.
    async fn records(
        &mut self,
        format: FileFormat,
        all: &[(Attribute, Edn)],
        idents: &Idents,
        out: impl Write,
        bar: Option<&Progress>,
    ) -> Result<Vec<String>, Failure> {
        let (reader, arguments, attributes) = (&self.reader, self.arguments, &self.attributes);
        let has_schema = !matches!(format, FileFormat::Csv | FileFormat::Tsv);
        let references =
            References::read(reader, all, |attribute| is_wanted(arguments, attribute), has_schema).await?;
        let mut omissions = Omissions::default();
        let aliases = self.aliases(idents, format, &mut omissions);
        let out = BufWriter::with_capacity(1 << 16, out);
        let mut writer = Writer::new(out, format, attributes, &references, !aliases.is_empty());
        writer.schema()?;
        aliases.into_iter().try_for_each(|alias| writer.entity(Entity::alias(alias)))?;
        if !references.partitions.is_empty() {
            writer.entity(Entity::partitions(&references.partitions))?;
        }
        for with_ident in [true, false] {
            let mut entities =
                Entities::read(reader, attributes, &references, with_ident, &mut omissions).await?;
            // Functions come first, because an attribute of another entity with an ident may have a predicate.
            let mut deferred = Vec::new();
            while let Some(entity) = entities.next().await? {
                let is_asked_for = |(ident, _): &(Keyword, Vec<Edn>)| !is_system(ident.as_str());
                if !entity.values.is_empty()
                    && (arguments.only.is_empty() || entity.values.iter().any(is_asked_for))
                {
                    advance(&mut self.count, bar);
                    match with_ident && !entity.is_function() {
                        true => deferred.push(entity),
                        false => writer.entity(entity)?,
                    }
                }
            }
            deferred.into_iter().try_for_each(|entity| writer.entity(entity))?;
        }
        for constraint in &references.constraints {
            match Entity::constraint(constraint, &references) {
                Some(entity) => writer.entity(entity)?,
                None => omissions.add(Omission::System, &constraint.attribute),
            }
        }
        writer.end()?;
        let uncertain = idents.uncertain.iter().map(|composite| {
            format!(
                "warning: check the members of {composite}: their names were reused, and the database has no \
                 history of them"
            )
        });
        Ok(omissions.warnings(attributes, format).into_iter().chain(uncertain).collect())
    }

    /// The former names of the attributes that the file declares, and of the other entities that it has.
    fn aliases<'i>(
        &self,
        idents: &'i Idents,
        format: FileFormat,
        omissions: &mut Omissions,
    ) -> Vec<&'i Resolved> {
        let is_table = matches!(format, FileFormat::Csv | FileFormat::Tsv);
        let is_exported = |alias: &&Resolved| {
            let Some((attribute, _)) = self.attributes.iter().find(|(own, _)| own.ident == alias.current)
            else {
                if !is_users(alias.entity) && self.arguments.only.is_empty() {
                    omissions.add(Omission::Alias, &alias.current);
                }
                return is_users(alias.entity) && self.arguments.only.is_empty();
            };
            let is_declared = attribute.value_type != Type::Any && !(is_table && attribute.composite);
            if !is_declared {
                omissions.add(Omission::Alias, &alias.current);
            }
            is_declared
        };
        idents.aliases.iter().filter(is_exported).collect()
    }

    /// Writes a Parquet file, and returns the warnings about its column types.
    async fn parquet(
        &mut self,
        out: impl Write + Send,
        bar: Option<&Progress>,
    ) -> Result<Vec<String>, Failure> {
        let is_partial = !self.arguments.only.is_empty();
        let snapshot = Snapshot { attributes: &self.attributes, is_partial, t: self.t };
        let table = snapshot.table(&self.reader, || advance(&mut self.count, bar)).await?;
        Ok(table.write(out, self.arguments.uuids_as_strings)?)
    }
}

fn advance(count: &mut u64, bar: Option<&Progress>) {
    *count += 1;
    if let Some(bar) = bar {
        bar.inc(1);
    }
}
