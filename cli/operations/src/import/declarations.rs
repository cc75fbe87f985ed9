//! Prepares the schema before the first record is sent, so that the result depends neither on the batches nor on what
//! the database has declared already.

use std::collections::HashMap;

use annals_client::{Client, Edn};
use annals_edn::{Code, Error, Keyword, Kind};

use super::file::ImportFile;
use super::runs;
use super::send::is_about_the_data;
use super::stages::KeyMembers;
use super::survey::has_values;
use crate::export::constraints::{self, ALWAYS, CHECKED, CONSTRAINTS};
use crate::export::idents::{Idents, Scope};
use crate::export::reader::Reader;
use crate::export::schema;
use crate::report::note;
use crate::schema::backfill;
use crate::schema::definition::{Definition, MEMBERS, Shape};

/// The size from which further declarations are left to the next transaction.
const MAX_TRANSACTION_BYTES: usize = 512 << 10;

/// Changes the schema of one database.
pub struct Declarer<'a> {
    reader: Reader<'a>,
    /// The number of datoms that it has committed.
    pub datoms: u64,
}

impl<'a> Declarer<'a> {
    pub fn new(client: &'a Client, database: &'a str) -> Declarer<'a> {
        Declarer { reader: Reader::latest(client, database), datoms: 0 }
    }

    /// Declares the attributes of `file`, and those that are `required` in addition.
    ///
    /// # Errors
    /// A request fails, or a declaration is rejected that is not sent as a record later.
    pub async fn prepare(&mut self, file: &mut ImportFile, required: &[Edn]) -> Result<(), Error> {
        let redeclared = file.plan().map_or_else(Vec::new, |plan| plan.redeclared.clone());
        let has_schema =
            !(redeclared.is_empty() && file.schema.leading.is_empty() && file.schema.trailing.is_empty());
        // The schema may have been changed on purpose since an earlier run.
        let is_first = has_schema && !runs::has_begun(self.reader.client, self.reader.database, file).await?;
        let installed = if has_schema { self.installed().await? } else { HashMap::new() };
        file.schema
            .leading
            .iter()
            .map(|(_, form)| form)
            .chain(&redeclared)
            .for_each(|form| warn_if_stricter(form, &installed));
        let (satisfied, missing): (Vec<_>, Vec<_>) = std::mem::take(&mut file.schema.leading)
            .into_iter()
            .partition(|(_, form)| differences(form, &installed).is_empty());
        satisfied.iter().for_each(|(at, _)| _ = file.schema.changes.remove(at));
        let (keys, attributes): (Vec<_>, Vec<_>) = required.iter().partition(|form| is_key(file, form));
        self.declare(attributes).await?;
        for key in keys {
            self.declare_key(key).await?;
        }
        if is_first {
            match self.declare(missing.iter().map(|(_, form)| form)).await {
                Ok(()) => missing.iter().for_each(|(at, _)| _ = file.schema.changes.remove(at)),
                // The invalid one is reported with its line, like any record.
                Err(error) if is_about_the_data(&error) => {}
                Err(error) => return Err(error),
            }
            self.redeclare(&redeclared, &installed).await?;
        }
        // A revert keeps the constraints of an earlier run.
        if has_schema && !runs::has_run_begun(self.reader.client, self.reader.database, file).await? {
            self.suspend_constraints(file).await?;
        }
        Ok(())
    }

    /// The members of the unique composites that the database has, or that `file` declares.
    ///
    /// # Errors
    /// A query fails.
    pub async fn key_members(&self, file: &ImportFile) -> Result<KeyMembers, Error> {
        let mut declarations = self.installed().await?;
        declarations
            .extend(file.schema.keys.iter().filter_map(|form| Some((ident(form)?.clone(), form.clone()))));
        Ok(KeyMembers::of(&declarations))
    }

    /// The declaration of each user-defined attribute.
    async fn installed(&self) -> Result<HashMap<Keyword, Edn>, Error> {
        let declared =
            schema::declared(&self.reader, &Idents::read(&self.reader, Scope::Attributes).await?).await?;
        Ok(declared.into_iter().map(|(attribute, declaration)| (attribute.ident, declaration)).collect())
    }

    async fn declare(&mut self, forms: impl IntoIterator<Item = &Edn>) -> Result<(), Error> {
        let (mut forms, mut text) = (forms.into_iter().peekable(), String::new());
        while let Some(form) = forms.next() {
            annals_edn::write(&mut text, form);
            if text.len() >= MAX_TRANSACTION_BYTES || forms.peek().is_none() {
                self.transact(&std::mem::take(&mut text)).await?;
            }
        }
        Ok(())
    }

    /// Declares the composite of the key columns, of which one is new. Existing entities therefore have only a part of a
    /// key. They get their tuples, unless that part repeats, as in the rows of an order that had no line numbers.
    async fn declare_key(&mut self, form: &Edn) -> Result<(), Error> {
        let (Some(ident), Some(members)) = (ident(form), form.get(MEMBERS)) else { return Ok(()) };
        match self.declare([form]).await {
            Err(error) if error.code() == Code::InvalidAlterAttribute => {}
            declared => return declared,
        }
        self.transact(&format!("{form}{CHECKED}")).await?;
        let mut composite = Definition::new(ident.clone());
        composite.set((MEMBERS, Shape::Slots), members);
        match backfill::run(self.reader.client, self.reader.database, &composite, |_| ()).await {
            Err(error) if error.code() == Code::UniqueConflict => {
                note(format_args!("existing entities share a part of the key, so some have no {ident}"));
                Ok(())
            }
            filled => filled,
        }
    }

    async fn transact(&mut self, forms: &str) -> Result<(), Error> {
        let report = self.reader.client.transact(self.reader.database, &format!("[{forms}]")).await;
        self.datoms += report.map_err(Error::without_span)?.datom_count;
        Ok(())
    }

    /// Gives the attributes that have no values yet the properties that a JSON file declares.
    async fn redeclare(&mut self, forms: &[Edn], installed: &HashMap<Keyword, Edn>) -> Result<(), Error> {
        let mut unused = Vec::new();
        for form in forms {
            let different = differences(form, installed);
            let Some(ident) = ident(form).filter(|it| installed.contains_key(it) && !different.is_empty())
            else {
                continue;
            };
            match has_values(&self.reader, ident).await? {
                true => note(format_args!(
                    "warning: {ident} has values, and keeps its declaration, which differs from the file's in {}",
                    different.join(", ")
                )),
                false => unused.push(form),
            }
        }
        self.declare(unused).await
    }

    /// Removes the constraints that the file adds at its end, where they guard no values yet. The original may have values
    /// that precede them, and entities are incomplete while they are imported.
    async fn suspend_constraints(&mut self, file: &ImportFile) -> Result<(), Error> {
        let mut retractions = String::new();
        for attribute in CONSTRAINTS.into_iter().filter(|_| !file.schema.trailing.is_empty()) {
            if constraints::of_attribute(&self.reader, attribute).await?.is_empty() {
                continue;
            }
            let query =
                format!("[:find ?ident ?value :where [?e :{attribute} ?value] [?e :db/ident ?ident]]");
            let stated =
                file.schema.trailing.values().filter_map(|form| Some((ident(form)?, form.get(attribute)?)));
            let stated: HashMap<&Keyword, &Edn> = stated.collect();
            for row in self.reader.rows(&query, &[]).await? {
                let is_stated = |holder: &&Keyword| {
                    stated.get(holder).is_some_and(|it| constraints::items(it).contains(&row[1]))
                };
                let Some(holder) = row[0].as_keyword().filter(is_stated) else { continue };
                let guarded = row[1].as_keyword().filter(|_| attribute == ALWAYS).unwrap_or(holder);
                if !has_values(&self.reader, guarded).await? {
                    retractions += &format!("[:db/retract {holder} :{attribute} {}]", row[1]);
                }
            }
        }
        if retractions.is_empty() {
            return Ok(());
        }
        match self.transact(&retractions).await {
            Err(error) if error.kind() == Kind::Forbidden => {}
            suspended => {
                suspended?;
                note(format_args!(
                    "{}: the constraints that it adds are suspended until it is imported",
                    file.path.display()
                ));
            }
        }
        Ok(())
    }
}

/// Whether `form` declares the composite of the key columns of `file`.
fn is_key(file: &ImportFile, form: &Edn) -> bool {
    file.plan().and_then(|plan| plan.composite_key()).is_some_and(|key| ident(form) == Some(key))
}

fn ident(form: &Edn) -> Option<&Keyword> {
    form.get("db/ident")?.as_keyword()
}

/// A declaration removes no property, so the database would treat the records differently than their origin did.
fn warn_if_stricter(form: &Edn, installed: &HashMap<Keyword, Edn>) {
    let Some((ident, current)) = ident(form).and_then(|ident| installed.get_key_value(ident)) else { return };
    for (property, effect) in [
        ("db/unique", "merged or rejected if they share a value"),
        ("db/isComponent", "deleted with their owners"),
    ] {
        if form.get(property).is_none()
            && current.get(property).is_some_and(|value| value.as_bool() != Some(false))
        {
            note(format_args!(
                "warning: {ident} has :{property} in the database, but not in the file, so entities are {effect}"
            ));
        }
    }
}

/// The properties that the declaration `form` would change.
fn differences(form: &Edn, installed: &HashMap<Keyword, Edn>) -> Vec<String> {
    let installed = ident(form).and_then(|ident| installed.get(ident));
    let differs = |(key, value): &&(Edn, Edn)| match installed
        .zip(key.as_keyword())
        .map(|(it, key)| it.get(key.as_str()))
    {
        Some(Some(current)) => constraints::items(current) != constraints::items(value),
        Some(None) => value.as_bool() != Some(false),
        None => true,
    };
    form.as_map().unwrap_or_default().iter().filter(differs).map(|(key, _)| key.to_string()).collect()
}
