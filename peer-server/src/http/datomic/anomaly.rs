//! Errors as anomalies: the maps that the client throws as `ex-data`.
//!
//! The category determines whether the client retries. It resends any request after `busy`, three times within a
//! second, and a transaction with the same id. It resends only reads after `unavailable` or `interrupted`, for up to a
//! minute.

use annals_edn::{Code, Edn, Error, Kind, read_one};
use annals_server::front_end::{Head, public_details};

use crate::scheduler::CANCELLED_BY;

/// The details that are EDN, and that Datomic has under the same keys.
const DATA: [&str; 10] = ["entity", "attribute", "value", "d1", "d2", "pred-return", "e", "a", "v", "v-old"];

pub(super) fn of(head: &Head, error: &Error) -> Edn {
    let code = Edn::keyword(format!("db.error/{}", error.code().as_str().to_lowercase().replace('_', "-")));
    let category = Edn::keyword(format!("cognitect.anomalies/{}", category(head, error).name()));
    let mut entries = vec![
        ("cognitect.anomalies/category", category),
        ("cognitect.anomalies/message", Edn::string(format!("{code} {}", error.message()))),
        ("db/error", code),
    ];
    entries.extend(error.hint_text().map(|hint| ("annals/hint", Edn::string(hint))));
    if matches!(error.code(), Code::CasFailed | Code::FunctionRefused | Code::FunctionConflict) {
        entries.push(("datomic/cancelled", Edn::bool(true)));
    }
    let mut details: Vec<(&str, &str)> = public_details(error).collect();
    if error.code() == Code::NotAnEntity {
        // Datomic reports an unknown attribute as the entity that it cannot resolve.
        let attribute =
            details.iter().find(|(name, _)| *name == "attribute").map(|(_, text)| ("entity", *text));
        details.extend(attribute);
    }
    details.sort_by_key(|(name, _)| *name);
    details.dedup_by_key(|(name, _)| *name);
    let data = details.iter().filter(|(name, _)| DATA.contains(name));
    entries.extend(data.filter_map(|(name, text)| Some((*name, read_one(text).ok()?))));
    let texts = details.iter().map(|(name, text)| (Edn::string(*name), Edn::string(*text)));
    entries.push(("annals/details", Edn::map(texts.collect())));
    Edn::map(entries.into_iter().map(|(key, value)| (Edn::keyword(key), value)).collect())
}

fn category(head: &Head, error: &Error) -> Kind {
    // The header is not signed, but it only selects how the client is asked to retry.
    let is_read = head.headers.get("x-nano-op").is_some_and(|op| !op.as_bytes().ends_with(b"/transact"));
    match error.code() {
        Code::Draining => Kind::Busy,
        // The transaction had no effect. After UNKNOWN_OUTCOME, `busy` would invite a new one with a new id.
        Code::NotLeader | Code::Unreachable | Code::NotReady | Code::AccessStale if !is_read => Kind::Busy,
        // A retry cannot succeed.
        Code::MessageTooLarge => Kind::Incorrect,
        // A retry would undo `annals cancel`.
        _ if error.detail(CANCELLED_BY).is_some() => Kind::Forbidden,
        _ => error.kind(),
    }
}
