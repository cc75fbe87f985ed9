//! To be written.

use annals_edn::Error;

use super::{Departure, InputShape};
use crate::syntax::ast::Query;

pub(super) fn resolve(_: &mut Query, _: &[InputShape], _: &mut Vec<Departure>) -> Result<(), Error> {
    Ok(())
}
