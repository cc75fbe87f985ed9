//! `annals log`: lists transactions, oldest first, or only those that changed one entity.

use std::process::ExitCode;

use annals_client::Client;
use annals_edn::{Code, Error};
use annals_operations::export::reader::Reader;
use annals_operations::failure::Failure;
use annals_operations::history::entity::{self, Versions};
use annals_operations::history::hidden::check_visible;
use annals_operations::history::log::{Log, Transaction, first_t};

use crate::args::{HistoryFormat, LogArguments};
use crate::commands::watch::output_closed;
use crate::commands::{Outcome, read};
use crate::inputs;
use crate::output::history::LogPrinter;

pub async fn run(client: &Client, arguments: &LogArguments) -> Outcome {
    let format = HistoryFormat::or_default(arguments.format);
    if arguments.follow && format == HistoryFormat::Json {
        let error = Error::new(Code::InvalidArgument, "the format json cannot stream transactions");
        return Err(error.hint("use the format ndjson, edn, csv or text").into());
    }
    let database = &arguments.database;
    let reader = Reader { client, database, read: read(&arguments.view, None)? };
    arguments.entity.as_deref().map(inputs::check_entity).transpose()?;
    let entity = match &arguments.entity {
        Some(entity) => Some(entity::identify(&reader, entity).await?),
        None => None,
    };
    let (printer, left) = (LogPrinter::new(&reader, format), arguments.limit.unwrap_or(u64::MAX));
    let mut page = Page { printer, skip: arguments.offset, left };
    let mut source = Committed::open(&reader, arguments, entity).await?;
    if let (Some(from), None) = (arguments.from, entity)
        && let Some(first) = first_t(&reader, from).await?
    {
        check_visible(&reader, &[first - 1], source.basis_t().cast_signed()).await?;
    }
    while page.left > 0
        && let Some(transaction) = source.next().await?
    {
        page.add(transaction).await?;
    }
    page.printer.end().await?;
    if !arguments.follow || page.left == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    let mut feed = client.follow(database, Some(source.basis_t()), &reader.read).await?;
    while page.left > 0 {
        let next = tokio::select! {
            next = feed.next() => next?,
            error = output_closed() => return Err(error.into()),
        };
        let mut next = Some(Transaction::of(next.t, &next.datoms));
        next.take_if(|next| arguments.from.is_some_and(|from| next.precedes(from)));
        if let Some(entity) = entity {
            next = next.and_then(|next| entity::part_of(next, entity));
        }
        if let Some(next) = next {
            page.add(next).await?;
            page.printer.end().await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The transactions that were committed before the command started.
enum Committed<'a> {
    /// The log, or the part of it that changed an entity.
    Log(Log, Option<i64>),
    Versions(Versions<'a>),
}

impl<'a> Committed<'a> {
    async fn open(
        reader: &Reader<'a>,
        arguments: &LogArguments,
        entity: Option<i64>,
    ) -> Result<Committed<'a>, Error> {
        let (from, to) = (arguments.from, arguments.to);
        Ok(match entity {
            Some(entity) if entity::keeps_history(reader).await? => {
                Committed::Versions(Versions::read(reader, entity, (from, to)).await?)
            }
            _ => Committed::Log(Log::open(reader, from, to).await?, entity),
        })
    }

    async fn next(&mut self) -> Result<Option<Transaction>, Error> {
        match self {
            Committed::Log(log, None) => log.next().await,
            Committed::Log(log, Some(entity)) => entity::next_in(log, *entity).await,
            Committed::Versions(versions) => versions.next().await,
        }
    }

    fn basis_t(&self) -> u64 {
        match self {
            Committed::Log(log, _) => log.basis_t(),
            Committed::Versions(versions) => versions.basis_t,
        }
    }
}

/// Applies the offset and limit. The server would count datoms, so transactions are counted here.
struct Page<'a> {
    printer: LogPrinter<'a>,
    skip: u64,
    left: u64,
}

impl Page<'_> {
    async fn add(&mut self, transaction: Transaction) -> Result<(), Failure> {
        if self.skip > 0 {
            self.skip -= 1;
            return Ok(());
        }
        self.left -= 1;
        self.printer.add(transaction).await
    }
}
