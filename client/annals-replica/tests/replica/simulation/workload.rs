//! What users do. A transaction of a tab includes an entity with a unique *mark*, which shows whether and how often it
//! has been applied.

use annals_replica::v1::draft_command::Command;
use annals_replica::v1::input::Input;
use annals_replica::v1::{DraftCommand, Empty, Transact};
use annals_wire::value::from_edn;

use super::{DRAFT, World};
use crate::model::{count, query};

/// The smallest counter of a provisional id.
const PROVISIONAL: u64 = 1 << 41;

pub(super) fn edit(world: &mut World, device: usize, at: usize) {
    let (n, random) = (world.next_serial(), &mut world.random.fork());
    let tab = &mut world.devices[device].tabs[at].tab;
    let mut tasks = tab.read(query("[:find ?e ?serial :where [?e :task/serial ?serial]]")).rows;
    // Provisional ids are last, and the most interesting.
    let task = if random.bool() { tasks.pop() } else { random.choice(tasks) };
    let (team, code, rank) = (["red", "red", "blue"][random.usize(..3)], random.u8(..3), random.u8(..10));
    let mut options = Transact { strong: random.u8(..8) == 0, ..Transact::default() };
    let (kind, task) = (random.u32(..20), task.as_ref().and_then(|task| task.split_once(' ')));
    let new_task = format!(r#":task/serial {n} :task/team "{team}" :task/rank {rank}"#);
    let forms = match (kind, task) {
        (0..2, _) => return draft_command(world, device, at),
        (2..4, _) => return draft_edit(world, device, at, task.map(|task| task.0)),
        (4, _) => {
            format!(r#"{{:db/id "task" :task/code "{code}" :task/team "{team}" :task/title "title {n}"}}"#)
        }
        (5..8, Some((e, serial))) => format!("{{:note/task {e} :note/serial {serial}}}"),
        (8..11, Some((e, _))) => {
            options.checked = kind > 8;
            format!(r#"[:db/add {e} :task/title "title {n}"]"#)
        }
        (11, Some((e, _))) => format!(r#"{{:db/id {e} :task/team "{team}" :task/tags ["{code}" "{rank}"]}}"#),
        (12, Some((e, _))) => format!("[:db/cas {e} :task/rank {code} {rank}]"),
        (13, Some((e, _))) => {
            options.checked = code == 0;
            format!("[:db/retractEntity {e}]")
        }
        (14, Some((e, _))) => format!(r#"{{:db/id {e} :task/owner [:person/name "Bo"]}}"#),
        (15, _) => format!(r#"{{{new_task} :task/owner {{:person/name "Person {code}"}}}}"#),
        (16, _) => String::new(),
        _ => format!(r#"{{:db/id "task" {new_task} :task/title "title {n}"}}"#),
    };
    let (data, is_certain) = (format!("[{{:log/mark {n}}} {forms}]"), forms.is_empty() && !options.strong);
    world.note(&format!(" transact {data} strong {} checked {}", options.strong, options.checked));
    let observed = &mut world.devices[device].tabs[at];
    let is_checked = options.checked;
    let Ok((tx_id, queued)) = observed.tab.transact(&data, options) else {
        assert!(is_checked, "only a checked transaction needs a prediction");
        return;
    };
    if task.is_some_and(|(e, _)| {
        forms.contains(e) && annals_db::EntityId(e.parse().unwrap()).counter() >= PROVISIONAL
    }) {
        count("reference to a provisional id");
    }
    if !queued.unpredicted.is_empty() {
        count("unpredicted transaction");
    } else if is_certain {
        observed.marks.insert(tx_id.clone(), n);
    }
    world.note(&format!(" id {:?}", &tx_id[14..]));
}

fn draft_command(world: &mut World, device: usize, at: usize) {
    let tab = &mut world.devices[device].tabs[at].tab;
    let exists = !tab.read(query("[:find ?e :where [?e :draft/name]]")).rows.is_empty();
    let command = match world.random.u8(..4) {
        _ if !exists => Command::Create(from_edn(&annals_edn::Edn::map(Vec::new()))),
        0 => Command::Discard(Empty {}),
        _ => Command::Commit(Empty {}),
    };
    let input =
        |tx_id| Input::Draft(DraftCommand { name: DRAFT.to_owned(), tx_id, command: Some(command.clone()) });
    let result = tab.enqueue(input).map(|(tx_id, _)| tx_id.slice(14..));
    if result.is_ok() && matches!(command, Command::Commit(_)) {
        count("draft commit");
        world.draft_titles.values_mut().for_each(|is_committed| *is_committed = true);
    }
    world.note(&format!(" draft {command:?}: {result:?}"));
}

fn draft_edit(world: &mut World, device: usize, at: usize, task: Option<&str>) {
    let title = format!("\"draft {}\"", world.next_serial());
    let data = match task.filter(|_| world.random.bool()) {
        Some(e) => format!("[[:db/add {e} :task/title {title}]]"),
        None => format!(r#"[{{:task/team "red" :task/title {title}}}]"#),
    };
    let options = Transact { draft: DRAFT.to_owned(), ..Transact::default() };
    let result =
        world.devices[device].tabs[at].tab.transact(&data, options).map(|(tx_id, _)| tx_id.slice(14..));
    if result.is_ok() {
        count("draft edit");
        world.draft_titles.insert(title, false);
    }
    world.note(&format!(" in the draft {data}: {result:?}"));
}

/// A transaction of a client that is not a replica.
pub(super) fn edit_on_server(world: &mut World) {
    let (n, tasks) = (world.next_serial(), world.server.query("[:find [?e ...] :where [?e :task/serial]]"));
    let data = match world.random.choice(tasks.as_seq().unwrap()).filter(|_| world.random.bool()) {
        Some(e) => format!(r#"[{{:db/id {e} :task/title "title {n}" :task/rank {}}}]"#, n % 10),
        None => format!(r#"[{{:task/serial {n} :task/team "red" :task/secret "secret {n}." :task/rank 1}}]"#),
    };
    let t = world.server.commit(&data);
    world.note(&format!(" server at t {t}: {data}"));
}
