//! The functions that only derive a value from a pointer. They read no database.

use annals_edn::Edn;
use annals_server::front_end::Response;
use annals_wire::value::without_schema;

use super::arguments::Arguments;
use super::call::Call;
use super::pointers::{AS_OF_TAG, HISTORY_TAG, Pointer, SINCE_TAG};
use super::writer::map_of;
use crate::Result;

/// `history`
pub async fn history(call: Call) -> Result<Response> {
    derive(call, |arguments| view(HISTORY_TAG, arguments)).await
}

/// `as-of`
pub async fn as_of(call: Call) -> Result<Response> {
    derive(call, |arguments| view(AS_OF_TAG, arguments)).await
}

/// `since`
pub async fn since(call: Call) -> Result<Response> {
    derive(call, |arguments| view(SINCE_TAG, arguments)).await
}

/// `commit-id`
pub async fn commit_id(call: Call) -> Result<Response> {
    derive(call, |arguments| Ok(Pointer::read(&arguments.take("a database value")?)?.commit.id())).await
}

/// `parent-commit-ids`
pub async fn parent_commit_ids(call: Call) -> Result<Response> {
    derive(call, |arguments| {
        let parent = Pointer::read(&arguments.take("a database value")?)?.commit.parent();
        Ok(Edn::set(parent.iter().map(|parent| parent.id()).collect()))
    })
    .await
}

/// Responds with a form that follows from the arguments.
pub async fn derive(mut call: Call, form_of: fn(&mut Arguments) -> Result<Edn>) -> Result<Response> {
    let mut form = call.arguments(form_of).await?;
    without_schema(&mut form);
    Ok(call.format.respond(&form))
}

fn view(tag: &str, arguments: &mut Arguments) -> Result<Edn> {
    let mut entries = vec![("origin", arguments.take("a database value")?)];
    if tag != HISTORY_TAG {
        entries.push(("time-point", arguments.take("a time point")?));
    }
    let form = Edn::tagged(tag, map_of(entries));
    Pointer::read(&form)?;
    Ok(form)
}
