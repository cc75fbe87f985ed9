//! The helpers of [`crate::support`] in the compatible dialect, for generated queries that mix types or ignore inputs.

use annals_db::Db;
use annals_edn::{Dialect, Edn, Error};
use annals_query::{Argument, Datum, Prepared, QueryCtx};

use crate::support::{all, arguments};

pub(crate) fn prepare(query: &Edn, args: &[Argument]) -> Result<Prepared, Error> {
    Prepared::with_dialect(query, args, Dialect::Compatible)
}

pub(crate) fn prepared(query: &str, args: &[Argument]) -> Prepared {
    prepare(&Edn::string(query), args).expect("the query is valid")
}

pub(crate) fn answer(db: &Db, query: &str, args: &str) -> Result<Vec<Vec<Datum>>, Error> {
    let args = arguments(db, args);
    all(prepare(&Edn::string(query), &args)?.run(&args, QueryCtx::default())?)
}
