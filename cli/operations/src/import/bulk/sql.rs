//! Loads the rows of a SQL database, and compares the new index with them before it is published.

use annals_client::TxId;
use annals_db::form::form_ref;
use annals_db::segment::Base;
use annals_db::{Batch, Columns, Db, Range};
use annals_edn::{Code, Edn, Error};
use annals_sql::{Attribute, Checksum, Import};
use annals_sql::{SpooledRows, add_checksums};

use super::{Load, Target, declined, finish};
use crate::import::parallel::in_order;
use crate::report::Progress;

impl Target<'_> {
    /// Loads the rows of `import` as entities with ids above `base_id`, between two empty transactions with the ids
    /// `markers`. Returns the number of datoms. See [`Target::load`].
    pub async fn load_sql(
        &self,
        import: &Import,
        base_id: i64,
        markers: [TxId; 2],
    ) -> Result<Option<u64>, Error> {
        let build = |base: &Base, scratch: &_, evaluation| {
            let rows = SpooledRows::of(import, base_id)
                .ok_or_else(|| declined("cannot write to the temporary directory"))?;
            let (tables, first_t) = (&import.plan().tables, base.t());
            let Load { mut loader, evaluator } = Load::new(base, scratch, evaluation, 0)?;
            loader.append(evaluator.marker(markers[0], "[]")?)?;
            let mut checksums =
                Vec::from_iter(tables.iter().map(|it| vec![Checksum::default(); it.attributes.len()]));
            let bar = Progress::start(
                Some(import.rows()),
                "{msg} {wide_bar} {pos}/{len} rows{pace}",
                "loading".to_owned(),
            );
            let evaluate = |number| {
                let (table, entities, checksums) = rows.part(number)?;
                Ok((
                    table,
                    entities.len(),
                    checksums,
                    evaluator.evaluate(&evaluator.db, &Edn::vector(entities))??,
                ))
            };
            let mut datoms = 0;
            in_order(
                rows.parts(),
                || &evaluate,
                |part: Result<_, Error>| {
                    let (table, count, of_part, body) = part?;
                    add_checksums(&mut checksums[table], &of_part);
                    bar.inc(count as u64);
                    datoms += body.datoms.len() as u64 + 1;
                    loader.append(body)
                },
            )?;
            drop(bar);
            loader.append(evaluator.marker(markers[1], "[]")?)?;
            let root = finish(loader)?;
            let expected =
                tables.iter().flat_map(|table| &table.attributes).zip(checksums.into_iter().flatten());
            verify(
                &Db::open(root.clone()).since(first_t),
                &Vec::from_iter(expected.filter(|(it, _)| !it.is_composite())),
            )?;
            Ok((root, datoms))
        };
        self.load(build).await
    }
}

/// Reads every value back from the segments.
fn verify(loaded: &Db, expected: &[(&Attribute, Checksum)]) -> Result<(), Error> {
    let total = expected.iter().map(|(_, checksum)| checksum.count).sum();
    let bar =
        Progress::start(Some(total), "{msg} {wide_bar} {pos}/{len} values{pace}", "verifying".to_owned());
    let compare = |number: usize| {
        let ((attribute, expected), mut found, mut batch) =
            (expected[number], Checksum::default(), Batch::new(None));
        if let Some(installed) = loaded.schema().attribute_of(&attribute.ident) {
            let mut scan = loaded.scan(&Range::attr(installed.id), Columns::ALL);
            while scan.next(&mut batch)? {
                (0..batch.rows).for_each(|row| found.add(batch.e[row] as i64, &form_ref(&batch.v.get(row))));
                bar.inc(batch.rows as u64);
            }
        }
        let message = || {
            format!("the loaded values of {} differ from the source; nothing is published", attribute.ident)
        };
        if found == expected { Ok(()) } else { Err(Error::new(Code::DataLoss, message())) }
    };
    in_order(expected.len(), || &compare, |compared| compared)
}
