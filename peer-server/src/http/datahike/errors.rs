//! Errors as Datahike's `{:msg :ex-data}`.

use annals_edn::{Code, Edn, Error};
use annals_server::front_end::public_details;

use super::writer::map_of;

/// The body of an error response.
pub fn form_of(error: &Error) -> Edn {
    let mut data =
        vec![("code", Edn::string(error.code().as_str())), ("kind", Edn::keyword(error.kind().name()))];
    data.extend(datahike_class(error).map(|(key, class)| (key, Edn::keyword(class))));
    data.extend(error.hint_text().map(|hint| ("hint", Edn::string(hint))));
    let mut details: Vec<(Edn, Edn)> = Vec::new();
    for (name, value) in public_details(error) {
        // Clojure rejects a map with a duplicate key.
        if !details.iter().any(|(known, _)| known.as_str() == Some(name)) {
            details.push((Edn::string(name), Edn::string(value)));
        }
    }
    data.push(("details", Edn::map(details)));
    map_of([("msg", Edn::string(error.message())), ("ex-data", map_of(data))])
}

/// The entry of `ex-data` by which applications recognize the same error in Datahike.
fn datahike_class(error: &Error) -> Option<(&'static str, &'static str)> {
    Some(match error.code() {
        Code::DbExists => ("type", "db-already-exists"),
        Code::DbNotFound => ("type", "db-does-not-exist"),
        Code::CasFailed => ("error", "transact/cas"),
        Code::UniqueConflict => ("error", "transact/unique"),
        Code::WrongTypeForAttribute | Code::NotAnAttribute | Code::InvalidInstallAttribute => {
            ("error", "transact/schema")
        }
        Code::NotTransactionData | Code::NilValue => ("error", "transact/syntax"),
        Code::NotAnEntity | Code::EntityNotFound => ("error", "entity-id/missing"),
        Code::LookupRefAttrNotUnique => ("error", "lookup-ref/unique"),
        _ => return None,
    })
}
