//! Random versions of a schema file rename attributes and reuse their names. Applied to a database that has skipped some, a
//! version puts all values under the right names, or changes nothing.

use annals_seeds::seeds;
use annals_suite::harness::{Folder, ok, one_line, printed};
use fastrand::Rng;

use super::attribute;

const VERSIONS: usize = 6;
const NAMES: [&str; 7] = ["x/a", "x/b", "x/c", "x/d", "x/e", "x/f", "x/g"];

/// The names that each attribute has had, ending with its current one.
#[derive(Clone, Default)]
struct Version(Vec<Vec<&'static str>>);

impl Version {
    fn holder(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|names| names.last() == Some(&name))
    }

    /// Whether attribute `at` is or follows the holder of a former name of `first`. A file cannot have a cycle of those.
    fn follows(&self, first: usize, at: usize, depth: usize) -> bool {
        let former = &self.0[first][..self.0[first].len() - 1];
        let mut holders =
            former.iter().filter_map(|name| self.holder(name)).filter(|holder| *holder != first);
        depth > 0 && holders.any(|holder| holder == at || self.follows(holder, at, depth - 1))
    }

    /// Adds or renames one attribute. It prefers a name that has been used.
    fn next(&self, rng: &mut Rng) -> Version {
        loop {
            let (mut next, at) = (self.clone(), rng.usize(..=self.0.len()));
            let used = self.0.concat();
            let name =
                rng.choice(used).filter(|_| rng.u8(..4) > 0).unwrap_or(NAMES[rng.usize(..NAMES.len())]);
            next.0.resize(next.0.len().max(at + 1), Vec::new());
            let is_free = self.holder(name).is_none();
            next.0[at].push(name);
            if is_free && !next.follows(at, at, NAMES.len()) {
                return next;
            }
        }
    }

    fn file(&self) -> String {
        let definition = |names: &Vec<&str>| {
            let former: String = names[..names.len() - 1].iter().map(|name| format!(" :{name}")).collect();
            attribute(names[names.len() - 1], "long", &format!(":annals/renamed-from [{former}]"))
        };
        self.0.iter().map(definition).collect()
    }

    /// For each of the attributes `range`, the entity that has its number as a value.
    fn entities(&self, range: std::ops::Range<usize>) -> Vec<String> {
        range.map(|at| format!("{{:db/id {} :{} {at}}}", at + 1, self.0[at][self.0[at].len() - 1])).collect()
    }
}

/// Applies `version` to a database that has values for `known` attributes, and gives values to the others. Returns false if
/// that was rejected.
fn apply(folder: &Folder, database: &str, version: &Version, known: &mut usize) -> bool {
    let reuse: String = NAMES.iter().map(|name| format!(" --reuse-name :{name}")).collect();
    let (file, before) = (version.file(), folder.ok(&["schema", "dump", database]));
    let output = folder.run(&format!("schema apply {database} - --yes{reuse}"), &file);
    if !output.status.success() {
        assert!(
            printed(&output).contains("do not show which had that name"),
            "{database}: {output:?}\n{before}{file}"
        );
        assert_eq!(folder.ok(&["schema", "dump", database]), before);
        return false;
    }
    assert_eq!(ok(&folder.run(&format!("schema diff {database} -"), &file)), "", "{database}\n{file}");
    folder.transact(database, &format!("[{}]", version.entities(*known..version.0.len()).concat()));
    *known = version.0.len();
    let query = "[:find (pull ?e [*]) :where [(range 1 10) [?e ...]]]";
    let found = one_line(&folder.ok(&["query", database, query]));
    for entity in version.entities(0..*known) {
        assert!(found.contains(&entity), "{database}: {entity} is not in {found}\n{before}{file}");
    }
    true
}

#[test]
fn a_name_that_is_taken_back_must_be_declared() {
    let folder = Folder::serving(&["--memory"]);
    let version = |names: &[&[&'static str]]| Version(names.iter().map(|names| names.to_vec()).collect());
    let (first, second) = (version(&[&["x/a"]]), version(&[&["x/a", "x/b"], &["x/a"]]));
    let third = version(&[&["x/a", "x/b", "x/a"], &["x/a", "x/c"]]);
    let (mut current, mut old) = (0, 0);
    ["current", "old"].iter().for_each(|name| _ = folder.ok(&["db", "create", name]));
    assert!(apply(&folder, "old", &first, &mut old) && !apply(&folder, "old", &third, &mut old));
    assert!(
        apply(&folder, "current", &first, &mut current) && apply(&folder, "current", &second, &mut current)
    );
    let undeclared = version(&[&["x/b", "x/a"], &["x/a", "x/c"]]).file();
    let output = folder.run("schema apply current - --yes --reuse-name :x/a", &undeclared);
    assert!(printed(&output).contains("add :x/a to its own"), "{output:?}");
    assert!(apply(&folder, "current", &third, &mut current));
}

#[test]
fn values_follow_their_renames_from_any_earlier_version() {
    let (folder, mut outcomes) = (Folder::serving(&["--memory"]), [0, 0]);
    // About one seed in seven has an ambiguous version. The first two of these do.
    for seed in seeds(8..14) {
        let rng = &mut Rng::with_seed(seed);
        let mut databases =
            ["current", "skipping", "forgetful", "late"].map(|kind| (kind, format!("{kind}-{seed}"), 0));
        for (kind, name, _) in &databases {
            folder.ok(&["db", "create", name, "--keep-history", &(*kind != "forgetful").to_string()]);
        }
        let mut version = Version::default().next(rng);
        for number in 1..=VERSIONS {
            for (kind, name, known) in &mut databases {
                let is_skipped = match *kind {
                    "current" => false,
                    "late" => number < VERSIONS,
                    _ => number > 1 && number < VERSIONS && rng.u8(..4) > 0,
                };
                if !is_skipped {
                    let is_applied = apply(&folder, name, &version, known);
                    assert!(is_applied || !matches!(*kind, "current" | "late"), "{name}\n{}", version.file());
                    outcomes[usize::from(is_applied)] +=
                        usize::from(number > 1 && matches!(*kind, "skipping" | "forgetful"));
                }
            }
            version = version.next(rng);
        }
    }
    assert!(!outcomes.contains(&0), "rejected and applied: {outcomes:?}");
}
