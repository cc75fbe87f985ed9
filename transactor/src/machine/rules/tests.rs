//! Tests of the access commands through the whole machine, including their encoding and snapshots.

use annals_db::{Incarnation, Options};

use super::*;
use crate::machine::{Command, CommandResult, CreateDb, LogPosition, Machine, Provenance};

#[derive(Default)]
struct Rig {
    machine: Machine,
    index: u64,
}

impl Rig {
    fn finalized() -> Self {
        let mut rig = Rig::default();
        rig.finalize(7);
        rig
    }

    fn apply(&mut self, command: &Command) -> CommandResult {
        self.index += 1;
        let position = LogPosition { term: 1, index: self.index };
        self.machine.apply(position, command.encode(), &mut Vec::new()).unwrap()
    }

    fn finalize(&mut self, secret: u8) -> CommandResult {
        self.apply(&Command::Finalize(Finalize { version: 2, token_secret: [secret; 32] }))
    }

    fn within(&mut self, max_rules: u32, max_bytes: u32, changes: &[Change]) -> Result<Vec<bool>, Refusal> {
        let changes = changes.iter().map(|change| v1::AccessChange { change: Some(change.clone()) });
        let command = ChangeAccess { max_rules, max_bytes, changes: changes.collect() };
        match self.apply(&Command::ChangeAccess(command)) {
            CommandResult::Rules { changed, .. } => Ok(changed),
            CommandResult::Refused(refusal) => Err(refusal),
            other => panic!("{other:?}"),
        }
    }

    fn change(&mut self, changes: &[Change]) -> Result<Vec<bool>, Refusal> {
        self.within(u32::MAX, u32::MAX, changes)
    }

    fn rules(&self) -> Rules {
        Rules::clone(self.machine.state().rules())
    }

    fn names(&self) -> Vec<String> {
        self.rules().by_name.into_keys().map(|(_, name)| name.to_string()).collect()
    }

    fn snapshot(&mut self) -> Bytes {
        self.machine.checkpoint(&BTreeMap::new()).unwrap().1
    }
}

fn key(name: &str, id: &str, principal: &str) -> Change {
    let (name, id, principal) = (name.into(), id.into(), principal.into());
    Change::CreateKey(v1::AccessKey { name, id, principal, ..Default::default() })
}

fn grant(name: &str, principal: &str) -> v1::Grant {
    v1::Grant { name: name.into(), principal: principal.into(), ..Default::default() }
}

fn revoked(serial: &str, revoked_ms: i64) -> Change {
    Change::RevokeCertificate(v1::RevokedCertificate {
        serial: serial.into(),
        note: String::new(),
        revoked_ms,
    })
}

#[test]
fn the_state_keeps_its_first_format_until_the_cluster_is_finalized() {
    let mut rig = Rig::default();
    assert_eq!(rig.change(&[key("a", "1", "key:a")]), Err(Refusal::NotFinalized));
    assert_eq!(rig.snapshot(), [&[1][..], &[0; 20]].concat(), "as ca32940 writes an empty state");
    assert_eq!(rig.finalize(7), CommandResult::Rules { revision: 2, changed: vec![true] });
    assert_eq!(rig.finalize(8), CommandResult::Rules { revision: 2, changed: vec![false] });
    assert_eq!(rig.rules().token_secret, [7; 32][..]);
    assert_eq!(rig.snapshot()[0], 2);
}

#[test]
fn a_later_cluster_version_is_not_applied() {
    let later = Command::Finalize(Finalize { version: CLUSTER_VERSION + 1, token_secret: [0; 32] });
    let error = Command::decode(later.encode()).unwrap_err();
    assert_eq!(error.to_string(), format!("unknown cluster version {}", CLUSTER_VERSION + 1));
}

#[test]
fn a_repeated_change_has_no_effect_and_a_different_one_conflicts() {
    let mut rig = Rig::finalized();
    let changes = [key("a", "1", "key:a"), Change::CreateGrant(grant("g", "key:a")), revoked("ff", 1)];
    assert_eq!(rig.change(&changes), Ok(vec![true; 3]));
    let before = rig.rules();
    assert_eq!(rig.change(&changes), Ok(vec![false; 3]));
    assert_eq!(rig.change(&[revoked("ff", 2), Change::RemoveGrant("h".into())]), Ok(vec![false; 2]));
    for conflict in [key("a", "2", "key:a"), key("b", "1", "key:b"), Change::CreateGrant(grant("g", "key:b"))]
    {
        assert_eq!(rig.change(&[revoked("aa", 1), conflict]), Err(Refusal::RuleExists(1)));
    }
    assert_eq!((rig.rules(), before.revision), (before.clone(), 2));
    assert_eq!(rig.change(&[Change::ReplaceGrant(grant("g", "key:b"))]), Ok(vec![true]));
}

#[test]
fn the_grants_of_a_principal_are_removed_with_its_last_key() {
    let mut rig = Rig::finalized();
    let grants = [grant("own", "key:a"), grant("other", "cert:a")].map(Change::CreateGrant);
    rig.change(&[[key("a", "1", "key:a"), key("a2", "2", "key:a")], grants].concat()).unwrap();
    assert_eq!(rig.change(&[Change::RevokeKey("a".into())]), Ok(vec![true]));
    assert_eq!(rig.names(), ["a2", "other", "own"]);
    assert_eq!(rig.change(&[Change::RevokeKey("a2".into())]), Ok(vec![true]));
    assert_eq!(rig.names(), ["other"]);
}

#[test]
fn limits_reject_growth_but_never_removal() {
    let mut rig = Rig::finalized();
    rig.change(&[key("a", "1", "key:a"), key("b", "2", "key:b")]).unwrap();
    assert_eq!(rig.within(2, u32::MAX, &[revoked("ff", 1)]), Err(Refusal::TooManyRules));
    assert_eq!(rig.within(3, 30, &[revoked("ff", 1)]), Err(Refusal::TooManyRules));
    assert_eq!(rig.within(0, 0, &[Change::RevokeKey("a".into())]), Ok(vec![true]));
}

#[test]
fn random_changes_are_atomic_and_survive_a_snapshot() {
    let (mut rng, mut rig, mut refused) =
        (fastrand::Rng::with_seed(annals_seeds::first_seed(36)), Rig::finalized(), 0);
    for _ in 0..500 {
        let mut change = || {
            let [a, b, c] = [(); 3].map(|()| rng.u8(..6).to_string());
            match rng.u8(..8) {
                0 => key(&a, &b, &c),
                1 => Change::RevokeKey(a),
                2 => Change::CreateGrant(grant(&a, &b)),
                3 => Change::ReplaceGrant(grant(&a, &b)),
                4 => Change::RemoveGrant(a),
                5 => revoked(&a, rng.i64(..)),
                6 => Change::RestrictCertificate(rng.u8(..2).to_string()),
                _ => Change::TokenSecret(a.into()),
            }
        };
        let before = rig.rules();
        if rig.within(12, u32::MAX, &[change(), change(), change()]).is_err() {
            refused += 1;
            assert_eq!(rig.rules(), before);
        }
        let (state, _) = Machine::read_checkpoint(rig.snapshot()).unwrap();
        assert_eq!(&state, rig.machine.state());
    }
    assert!((50..450).contains(&refused), "{refused}");
}

#[test]
fn the_store_owner_survives_rotations_of_the_secret_and_snapshots() {
    let mut rig = Rig::default();
    rig.apply(&Command::Finalize(Finalize { version: RECOVERY_VERSION, token_secret: [7; 32] }));
    let owner = rig.rules().store_owner();
    assert_ne!(owner, Rules::default().store_owner());
    for secret in ["second", "third"] {
        rig.change(&[Change::TokenSecret(secret.into())]).unwrap();
        let (state, _) = Machine::read_checkpoint(rig.snapshot()).unwrap();
        assert_eq!([rig.rules().store_owner(), state.rules().store_owner()], [owner; 2]);
    }
    assert_eq!(rig.rules().to_listing().store_owner, owner.to_be_bytes()[..]);
}

#[test]
fn a_discarded_deletion_still_makes_its_name_a_reused_one() {
    let mut rig = Rig::finalized();
    rig.apply(&Command::Finalize(Finalize { version: RESTRICTIONS_VERSION, token_secret: [7; 32] }));
    let deleted = |n: usize| {
        let (name, deleted_ms) = (format!("db-{n}"), i64::try_from(n).unwrap());
        v1::NameHistory { name, deleted_ms, ..Default::default() }
    };
    let mut rules = Arc::new(rig.rules());
    for n in 1..=histories::MAX_DELETIONS {
        Arc::make_mut(&mut rules).merge_history(&deleted(n), &mut Undo::new());
    }
    assert!(!rules.begin_history(10, "last", Incarnation(1), &Provenance::default()));
    assert!(rules.end_history(11, "last", Incarnation(1), 1 << 40));
    assert_eq!(rules.history("db-1"), None);
    assert!(rules.begin_history(12, "db-1", Incarnation(2), &Provenance::default()));
    assert_eq!(rules.history("db-1").unwrap().reused_ms, 1);
    assert!(rules.is_empty());
}

#[test]
fn grants_record_their_deleted_databases_from_version_6_on() {
    let mut rig = Rig::finalized();
    let create = |name: &str, id| {
        let (incarnation, options) = (Incarnation(id), Options::default());
        Command::CreateDb(CreateDb {
            incarnation,
            name: name.to_owned(),
            options,
            provenance: Provenance::default(),
        })
    };
    let deleted = |rig: &Rig| {
        let grant = rig.rules().grant("g").unwrap().clone();
        grant.deleted_databases.into_iter().map(|it| (it.name, it.incarnation.len())).collect::<Vec<_>>()
    };
    let databases = ["old", "shop", "s*"].map(String::from).to_vec();
    rig.change(&[Change::CreateGrant(v1::Grant { databases, ..grant("g", "key:a") })]).unwrap();
    let before = rig.rules();
    for command in
        [create("old", 1), create("shop", 2), Command::DropDb { incarnation: Incarnation(1), wall_ms: None }]
    {
        rig.apply(&command);
    }
    assert_eq!(rig.rules(), before, "an entry of an earlier version replays as it was applied");

    rig.apply(&Command::Finalize(Finalize { version: RESTRICTIONS_VERSION, token_secret: [7; 32] }));
    assert_eq!(deleted(&rig), [("old".to_owned(), 0)]);
    rig.apply(&Command::DropDb { incarnation: Incarnation(2), wall_ms: None });
    assert_eq!(deleted(&rig), [("old".to_owned(), 0), ("shop".to_owned(), 16)]);
    assert_eq!(rig.rules().revision(), rig.index);
    assert_eq!(&Machine::read_checkpoint(rig.snapshot()).unwrap().0, rig.machine.state());
    rig.apply(&create("old", 3));
    assert_eq!(deleted(&rig), [("shop".to_owned(), 16)]);
}
