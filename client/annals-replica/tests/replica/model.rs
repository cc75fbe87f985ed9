//! A model of everything around a replica: a server, its live streams, a store, and a tab that drives the state machine.
//! Nothing happens unless a test calls it, so a test decides the order of all events.

mod server;
mod store;
mod stream;
mod tab;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use annals_edn::{Code, Edn};
use annals_replica::v1::input::Input;
use annals_replica::v1::{Conflict, Edit, RejectedEdit, Scopes, Settings, Settled};
use annals_wire::{decode_error, v1};
use bytes::Bytes;

pub use server::Server;
pub use store::Store;
pub use tab::{Tab, query};

thread_local! {
    static EVENTS: RefCell<BTreeMap<String, u64>> = RefCell::default();
}

/// Counts an event, so that the simulation can check that it has occurred.
pub fn count(event: &str) {
    EVENTS.with_borrow_mut(|events| *events.entry(event.to_owned()).or_default() += 1);
}

pub fn events() -> BTreeMap<String, u64> {
    EVENTS.with_borrow(Clone::clone)
}

pub fn scope(query: &str, pattern: &str) -> v1::LiveScope {
    v1::LiveScope { query: query.to_owned(), inputs: Vec::new(), pattern: pattern.to_owned() }
}

/// The code of an encoded error, if there is one.
pub fn code(error: &Bytes) -> Option<Code> {
    (!error.is_empty()).then(|| decode_error(error.clone()).code())
}

/// A row as text, without brackets.
fn row_text(cells: impl IntoIterator<Item = Edn>) -> String {
    cells.into_iter().map(|cell| text(&cell)).collect::<Vec<_>>().join(" ")
}

/// The order of a map's keys depends on the other rows of its chunk, so they are sorted.
fn text(form: &Edn) -> String {
    if let Some(entries) = form.as_map() {
        let entries: BTreeSet<String> =
            entries.iter().map(|(key, value)| format!("{key} {}", text(value))).collect();
        return format!("{{{}}}", Vec::from_iter(entries).join(" "));
    }
    form.as_vector()
        .map_or_else(|| form.to_string(), |items| format!("[{}]", row_text(items.iter().cloned())))
}

/// The titles of all tasks, sorted.
pub const TITLES: &str = "[:find ?title :where [_ :task/title ?title] :order-by [[?title :asc]]]";

/// A server with one task, whose code is "a" and whose title is "first".
pub fn server_with_a_task() -> Server {
    let server = Server::new();
    server.commit(r#"[{:task/code "a" :task/team "red" :task/title "first" :task/rank 1}]"#);
    server
}

/// The owner of a store, which has loaded all tasks, their notes, and all drafts.
pub fn synced(server: &Server, store: &Store, settings: Settings) -> Tab {
    let mut tab = offline(server, store, settings);
    tab.sync();
    tab
}

/// [`synced`] before it has connected.
pub fn offline(server: &Server, store: &Store, settings: Settings) -> Tab {
    let mut tab = Tab::open(server, store, "ana", settings);
    tab.take_over();
    let scopes = vec![
        scope("[:find ?e :where [?e :task/team]]", "[{:note/_task [:db/id]}]"),
        scope("[:find ?e :where [?e :draft/name]]", "[:draft/edits]"),
    ];
    tab.want(scopes.clone());
    tab.notify(Input::Hold(Scopes { scopes }));
    tab
}

/// A device of its own with default settings.
pub fn device(server: &Server) -> Tab {
    synced(server, &Store::default(), Settings::default())
}

/// A transaction that sets the title of the task "a".
pub fn retitle(title: &str) -> String {
    format!(r#"[[:db/add [:task/code "a"] :task/title "{title}"]]"#)
}

/// Quotes strings as they appear in rows.
pub fn quoted<const N: usize>(texts: [&str; N]) -> [String; N] {
    texts.map(|text| format!("{text:?}"))
}

/// An edit as `attribute base value`.
pub fn edit_text(edit: &Edit) -> String {
    format!("{} {} {}", edit.attribute, value_text(&edit.base), value_text(&edit.value))
}

/// The conflicts of `rejections` as `attribute base mine theirs`, sorted.
pub fn conflict_texts(rejections: &[Settled]) -> Vec<String> {
    let text = |it: &Conflict| format!("{} {}", edit_text(it.mine.as_ref().unwrap()), value_text(&it.theirs));
    let mut all: Vec<String> = rejections.iter().flat_map(|it| &it.conflicts).map(text).collect();
    all.sort();
    all
}

/// The edits of `rejection` as `+ attribute value` or `- attribute value`, sorted.
pub fn edit_texts(rejection: &Settled) -> Vec<String> {
    let text = |it: &RejectedEdit| {
        format!("{} {} {}", if it.added { '+' } else { '-' }, it.attribute, value_text(&it.value))
    };
    let mut all: Vec<String> = rejection.description.as_ref().unwrap().edits.iter().map(text).collect();
    all.sort();
    all
}

pub fn reason(rejection: &Settled) -> &str {
    &rejection.description.as_ref().unwrap().reason
}

pub fn value_text(value: &Option<v1::Value>) -> String {
    value.as_ref().map_or(Edn::nil(), |value| annals_wire::value::to_edn(value).unwrap()).to_string()
}
