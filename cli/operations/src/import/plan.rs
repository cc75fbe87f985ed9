//! Groups lines into batches, and finds the batches that cannot be sent as one transaction.
//!
//! A transaction sees only the database before it, whereas separate transactions see the effects of earlier lines. Both
//! give the same result for lines that only describe entities (upserts, nested maps, values): a batch with a conflict is
//! rejected and then sent line by line. They can differ silently in two cases, which this module detects:
//! - A line identifies an entity by a tempid. Tempids are local to a line, so the line is sent alone.
//! - A line may replace a unique value (it identifies its entity in one way and asserts a unique value in another) that
//!   another line also uses. If any such value is in the database, the batch is sent line by line from the start.

use std::collections::{HashMap, HashSet};

use annals_edn::{Edn, Error, Keyword, Node};

/// One line, with the properties that affect batching.
pub struct Line {
    /// Its index, from 0.
    pub at: usize,
    /// Its entity map as transaction data.
    pub text: String,
    /// An earlier stage has sent another part of it.
    pub is_rest: bool,
    /// It is not idempotent: one of its entities has no key, or gets a new one.
    pub only_once: bool,
    /// How its transaction must treat the values that the database has.
    pub mode: Mode,
    tempid: bool,
    may_replace: bool,
    named: Vec<(Keyword, Edn)>,
}

/// What a line does with the values of the attributes that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// It has only single values, or only new entities, so both modes have the same effect.
    Either,
    Replaces,
    Merges,
}

/// The entity map that a line of EDN holds; `None` for a line without a form.
///
/// # Errors
/// Malformed EDN, or a form that is not a map.
pub fn map_in(text: &str) -> Result<Option<Edn>, Error> {
    let mut forms = annals_edn::reader::Forms::new(text);
    let Some(form) = forms.next().transpose()? else { return Ok(None) };
    if let Some(extra) = forms.next().transpose()? {
        let message = "expected one entity map per line, but found a second form";
        return Err(Error::new(annals_edn::Code::EdnTrailing, message).at(extra.span));
    }
    if form.as_map().is_none() {
        let message = "each line must contain an entity map";
        return Err(Error::new(annals_edn::Code::NotTransactionData, message)
            .at(form.span)
            .hint("send other transaction data with 'annals transact'"));
    }
    Ok(Some(form))
}

#[derive(Clone, Copy)]
struct Attributes<'a> {
    unique: &'a HashSet<Keyword>,
    owners: Option<&'a HashSet<Keyword>>,
}

impl Line {
    /// Line `at`, whose `text` was parsed as the map `form`. The nested maps of the attributes `owners` replace those that exist.
    pub fn new(
        at: usize,
        form: &Edn,
        text: String,
        unique: &HashSet<Keyword>,
        owners: Option<&HashSet<Keyword>>,
    ) -> Line {
        let mut line = Line {
            at,
            text,
            is_rest: false,
            only_once: false,
            mode: Mode::Either,
            tempid: false,
            may_replace: false,
            named: Vec::new(),
        };
        line.look(form.as_map().unwrap_or_default(), Attributes { unique, owners }, false);
        line
    }

    /// Marks the tempids of the line as local names of the file, so that it can be batched with other lines.
    pub fn among_others(self, is_rest: bool) -> Line {
        Line { tempid: false, is_rest, ..self }
    }

    fn look(&mut self, entries: &[(Edn, Edn)], attributes: Attributes<'_>, is_owned: bool) {
        let (mut is_there, mut names, mut keys) = (false, 0, 0);
        for (key, value) in entries.iter().filter(|(_, value)| !value.is_nil()) {
            let attribute = match &key.node {
                Node::Keyword(keyword) => keyword.clone(),
                Node::Str(text) => Keyword::new(text.trim_start_matches(':')),
                _ => continue,
            };
            let owns = attributes.owners.is_some_and(|owners| owners.contains(&attribute));
            if attribute.as_str() == "db/id" {
                self.tempid |= is_tempid(value);
                is_there |= !is_tempid(value) && value.as_tagged().is_none();
                names += 1;
            } else if attributes.unique.contains(&attribute) || attribute.as_str() == "db/ident" {
                names += 1;
                keys += 1;
                self.named.push((attribute, value.clone()));
            }
            self.look_into(value, attributes, owns);
        }
        self.may_replace |= names > 1;
        self.only_once |= is_there == (keys > 0) && !(is_owned && names == 0);
    }

    fn look_into(&mut self, value: &Edn, attributes: Attributes<'_>, is_owned: bool) {
        match &value.node {
            Node::Map(entries) => self.look(entries, attributes, is_owned),
            Node::Vector(items) => {
                if let [Edn { node: Node::Keyword(attribute), .. }, value] = items.as_slice()
                    && attributes.unique.contains(attribute)
                {
                    self.named.push((attribute.clone(), value.clone()));
                }
                items.iter().for_each(|item| self.look_into(item, attributes, is_owned));
            }
            Node::List(items) | Node::Set(items) => {
                items.iter().for_each(|item| self.look_into(item, attributes, is_owned))
            }
            _ => {}
        }
    }
}

fn is_tempid(value: &Edn) -> bool {
    match &value.node {
        Node::Str(text) => !text.starts_with(':'),
        Node::Long(long) => *long < 0,
        _ => false,
    }
}

/// Consecutive lines that are sent together.
#[derive(Default)]
pub struct Batch {
    /// The lines that can be sent, in order.
    pub lines: Vec<Line>,
    /// The range of line indexes, including lines that cannot be sent.
    pub range: std::ops::Range<usize>,
    /// A line cannot be sent with the current schema. The others are sent individually, so that a later run can add it.
    pub is_split: bool,
}

impl Batch {
    /// Whether some line has `mode`.
    pub fn has(&self, mode: Mode) -> bool {
        self.lines.iter().any(|line| line.mode == mode)
    }

    /// True if one transaction could give a different result than one per line, provided that a value of
    /// [`Batch::shared`] already exists.
    pub fn may_differ(&self) -> bool {
        self.lines.iter().any(|line| line.may_replace) && !self.shared().is_empty()
    }

    /// The unique attributes that several lines use, with all their values. A line can replace only a value that is
    /// already in the database, so only those values matter.
    pub fn shared(&self) -> Vec<(&Keyword, Vec<&Edn>)> {
        let mut named: HashMap<&Keyword, (usize, bool, Vec<&Edn>)> = HashMap::new();
        for line in &self.lines {
            for (attribute, value) in &line.named {
                let (first, shared, values) = named.entry(attribute).or_insert((line.at, false, Vec::new()));
                *shared |= *first != line.at;
                values.push(value);
            }
        }
        named
            .into_iter()
            .filter(|(_, (_, shared, _))| *shared)
            .map(|(a, (_, _, values))| (a, values))
            .collect()
    }
}

/// Groups lines into batches; a line with a tempid is a batch of its own. The boundaries depend only on the lines and
/// the batch size, not on which lines can be sent.
pub struct Batcher {
    size: usize,
    /// The number of lines in the open batch, including those that cannot be sent.
    count: usize,
    open: Batch,
}

impl Batcher {
    /// Batches of at most `size` lines.
    pub fn new(size: usize) -> Batcher {
        Batcher { size, count: 0, open: Batch::default() }
    }

    /// Adds the next line, and returns the batches that this completes, at most two.
    pub fn take(&mut self, line: Line) -> impl Iterator<Item = Batch> + use<> {
        let alone = line.tempid;
        let before = self.make_room(line.at, alone);
        self.open.lines.push(line);
        before.into_iter().chain(if alone { self.close() } else { None })
    }

    /// Counts a line that cannot be sent, either permanently or with the current schema. Returns the previous batch if
    /// it is complete.
    pub fn pass(&mut self, at: usize, for_ever: bool) -> Option<Batch> {
        let before = self.make_room(at, false);
        self.open.is_split |= !for_ever;
        before
    }

    /// Extends the open batch to line `at`, or starts a new batch and returns the previous one.
    fn make_room(&mut self, at: usize, alone: bool) -> Option<Batch> {
        let before = if alone || self.count == self.size { self.close() } else { None };
        if self.count == 0 {
            self.open.range.start = at;
        }
        self.open.range.end = at + 1;
        self.count += 1;
        before
    }

    /// The batch of the lines left over, if any of them can be sent.
    pub fn close(&mut self) -> Option<Batch> {
        self.count = 0;
        Some(std::mem::take(&mut self.open)).filter(|batch| !batch.lines.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(texts: &[&str], size: usize) -> Vec<Batch> {
        let unique: HashSet<Keyword> = ["u/a", "u/b"].into_iter().map(Keyword::new).collect();
        let mut batcher = Batcher::new(size);
        let mut batches = Vec::new();
        for (at, text) in texts.iter().enumerate() {
            let form = map_in(text).unwrap();
            let line = form.map(|form| Line::new(at, &form, text.to_string(), &unique, None));
            batches.extend(line.into_iter().flat_map(|line| batcher.take(line)));
        }
        batches.extend(batcher.close());
        batches
    }

    #[test]
    fn plain_entities_travel_together() {
        let batches = plan(&["{:u/a 1 :x 1}", "", "{:u/a 2 :x {:u/b 1}}", "{:u/a 3}"], 2);
        assert_eq!(batches.iter().map(|batch| batch.range.clone()).collect::<Vec<_>>(), [0..3, 3..4]);
        assert!(batches.iter().all(|batch| !batch.may_differ()));
    }

    #[test]
    fn batches_stay_the_same_when_a_refused_line_can_be_sent() {
        let cut = |rejected: &[usize]| {
            let mut batcher = Batcher::new(2);
            let mut batches = Vec::new();
            for at in 0..5 {
                let form = map_in("{:x 1}").unwrap().unwrap();
                if rejected.contains(&at) {
                    batches.extend(batcher.pass(at, at == 0));
                } else {
                    batches.extend(batcher.take(Line::new(
                        at,
                        &form,
                        "{:x 1}".into(),
                        &HashSet::new(),
                        None,
                    )));
                }
            }
            batches.extend(batcher.close());
            batches.into_iter().map(|batch| (batch.range, batch.is_split)).collect::<Vec<_>>()
        };
        assert_eq!(cut(&[]), [(0..2, false), (2..4, false), (4..5, false)]);
        assert_eq!(cut(&[0, 3]), [(0..2, false), (2..4, true), (4..5, false)]);
        assert_eq!(cut(&[2, 3]), [(0..2, false), (4..5, false)]);
    }

    #[test]
    fn tempids_stand_alone() {
        let batches = plan(&["{:u/a 1}", "{:db/id \"x\" :y 1}", "{:db/id -1 :y 1}", "{:u/a 2}"], 10);
        assert_eq!(batches.len(), 4);
    }

    #[test]
    fn a_replaced_unique_value_goes_line_by_line() {
        assert!(plan(&["{:db/id [:u/a 1] :u/a 2}", "{:u/a 1 :x 1}"], 10)[0].may_differ());
        assert!(plan(&["{:u/a 1 :u/b 2}", "{:u/b 3 :x 1}"], 10)[0].may_differ());
        assert!(!plan(&["{:u/a 1 :u/b 2}", "{:x 1}"], 10)[0].may_differ());
    }

    #[test]
    fn what_has_a_key_can_be_said_again() {
        let unique: HashSet<Keyword> = [Keyword::new("u/a")].into();
        let only_once = |text: &str| {
            let form = map_in(text).unwrap().unwrap();
            Line::new(0, &form, text.into(), &unique, Some(&[Keyword::new("parts")].into())).only_once
        };
        let again = [
            "{:u/a 1 :x 1}",
            "{:db/id #annals/name \"e\" :u/a 1}",
            "{:db/id :x/y :x 1}",
            "{:u/a 1 :parts [{:y 1 :parts {:y 2}}]}",
            "{:u/a 1 :x ({:u/a 2} [:u/a 3])}",
        ];
        assert!(!again.into_iter().any(only_once));
        let once = [
            "{:x 1}",
            "{:u/a nil :parts {:y 1}}",
            "{:db/id \"e\" :x 1}",
            "{:db/id #annals/name \"e\" :x 1}",
            "{:u/a 1 :x {:y 1}}",
            "{:db/id [:u/a 1] :u/a 2}",
        ];
        assert!(once.into_iter().all(only_once));
    }

    #[test]
    fn a_line_must_be_one_map() {
        assert!(map_in("[:db/add 1 :a 2]").is_err());
        assert!(map_in("{:a 1} {:a 2}").is_err());
        assert!(map_in("{:a 1").is_err());
        assert!(map_in("  ; nothing").unwrap().is_none());
    }
}
