//! `annals export`.

use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use annals_client::{Client, Edn, Read, With};
use annals_edn::Keyword;
use annals_files::Attribute;

use crate::args::ExportArguments;
use crate::commands::Outcome;
use crate::export::draft::Draft;
use crate::export::entities::Entities;
use crate::export::omissions::Omissions;
use crate::export::references::{References, is_system};
use crate::export::write::Writer;
use crate::export::{format, schema};
use crate::interrupt::on_interrupt;
use crate::output::escape::Escaping;
use crate::output::note;
use crate::output::progress::Progress;

/// How long to wait for the peer to catch up with the acknowledged transactions.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn run(client: &Client, arguments: &ExportArguments) -> Outcome {
    let (database, format) = (&arguments.database, format::choose(arguments)?);
    let t = client.sync(database, None, CATCH_UP_TIMEOUT).await?;
    // Read at a fixed basis, regardless of concurrent commits.
    let read = Read { with: With::new().at(t), ..Read::default() };
    let mut attributes = schema::declared(client, database, &read).await?;
    let is_wanted = |attribute: &Attribute| {
        let namespace = attribute.ident.namespace();
        arguments.only.is_empty() || arguments.only.iter().any(|wanted| namespace == Some(wanted))
    };
    let references = References::read(client, database, &attributes, is_wanted, &read).await?;
    attributes.retain(|(attribute, _)| is_wanted(attribute));
    let is_output = arguments.file == Path::new("-");
    let mut draft = None;
    let out: Box<dyn Write> = if is_output {
        Box::new(Escaping::on_terminal(std::io::stdout()))
    } else {
        let (file, begun) = Draft::create(&arguments.file, arguments.force)?;
        draft = begun;
        Box::new(Escaping::on_terminal(file))
    };
    if let Some(draft) = &draft {
        let aside = draft.aside.clone();
        on_interrupt(move || drop(std::fs::remove_file(aside)));
    }
    let mut writer = Writer::new(BufWriter::with_capacity(1 << 16, out), format, &attributes, &references);
    writer.schema()?;
    let bar = (!is_output).then(|| Progress::start(None, "{spinner} {pos} entities{pace}", String::new()));
    let (mut count, mut omissions) = (0_u64, Omissions::default());
    for with_ident in [true, false] {
        let mut entities =
            Entities::read(client, database, &attributes, &references, with_ident, &mut omissions, &read)
                .await?;
        while let Some(entity) = entities.next().await? {
            let is_asked_for = |(ident, _): &(Keyword, Vec<Edn>)| !is_system(ident.as_str());
            if !entity.values.is_empty()
                && (arguments.only.is_empty() || entity.values.iter().any(is_asked_for))
            {
                writer.entity(entity)?;
                count += 1;
                if let Some(bar) = &bar {
                    bar.inc(1);
                }
            }
        }
    }
    writer.end()?;
    drop(writer);
    if let Some(draft) = draft {
        draft.finish()?;
    }
    drop(bar);
    omissions.warnings(&attributes, format).into_iter().for_each(note);
    if !is_output {
        note(format_args!("exported {count} entities as of t {t} to {}", arguments.file.display()));
    }
    Ok(ExitCode::SUCCESS)
}
