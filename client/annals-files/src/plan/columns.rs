//! What each column is taken for.

use std::collections::HashSet;
use std::sync::Arc;

use super::{
    Attribute, Choices, Described, Field, Fields, ID, Keyword, Schema, Source, Spelling, Type, Unique,
};
use crate::evidence::{Column, Columns, Either, FitCount, Seen, Size, Verdict};
use crate::names::{Header, folded, slug};
use crate::spelling::{DayOrder, Decimal};
use annals_edn::{Code, Error};

const DECIMALS: [Decimal; 2] = [Decimal::Point, Decimal::Comma];
const ORDERS: [DayOrder; 2] = [DayOrder::DayFirst, DayOrder::MonthFirst];

/// A plan in the making.
pub struct PlanBuilder<'a> {
    source: &'a Source,
    choices: &'a Choices,
    /// how the columns that leave no doubt write numbers and dates, if they agree
    usual: (Option<usize>, Option<usize>),
    taken: HashSet<Keyword>,
    /// at the columns of a column
    is_inside: bool,
    pub described: Vec<Described>,
    pub schema: Schema,
}

/// What a column's values are.
struct Found {
    value_type: Type,
    spelling: Spelling,
    note: Option<String>,
}

impl<'a> PlanBuilder<'a> {
    pub fn new(
        source: &'a Source,
        choices: &'a Choices,
        columns: &Columns,
        schema: &Schema,
    ) -> PlanBuilder<'a> {
        let usual = (
            choices.decimal.map(|decimal| decimal as usize).or(agreed(columns, |column| &column.numbers)),
            choices.dates.map(|order| order as usize).or(agreed(columns, |column| &column.dates)),
        );
        let (taken, described, schema) = (HashSet::new(), Vec::new(), schema.clone());
        PlanBuilder { source, choices, usual, taken, is_inside: false, described, schema }
    }

    /// The fields of `columns`, whose attributes are in `namespace` unless they name another.
    pub fn fields(&mut self, columns: &Columns, namespace: &str) -> Result<Fields, Error> {
        let mut fields = Fields::new();
        for (place, (name, column)) in columns.iter().enumerate() {
            let field = self.field(place, name, column, namespace)?;
            fields.insert(Arc::clone(name), field);
        }
        Ok(fields)
    }

    fn field(
        &mut self,
        place: usize,
        name: &str,
        column: &Column,
        namespace: &str,
    ) -> Result<Option<Field>, Error> {
        let header = Header::read(name);
        if header.name == ID {
            return Ok(Some(id_field()));
        }
        if header.name.is_empty() {
            self.describe(name, None, false, Some("a column without a name, left out".into()));
            return Ok(None);
        }
        let known = self.known(&header, place, namespace).cloned();
        if known.as_ref().is_some_and(|known| known.composite) {
            self.describe(name, known, false, Some("is made of other attributes, and left out".into()));
            return Ok(None);
        }
        let chosen = self
            .choices
            .types
            .iter()
            .find(|(column, _)| is_called(&header, column))
            .map(|(_, chosen)| chosen);
        let wanted = known.as_ref().map(|known| &known.value_type).or(chosen).or(header.value_type.as_ref());
        let found = self.values(name, column, wanted.filter(|wanted| **wanted != Type::Any))?;
        let attribute = known.clone().unwrap_or_else(|| Attribute {
            ident: self.new_ident(&header, place, namespace),
            value_type: found.value_type.clone(),
            many: header.many || (column.many && !matches!(found.value_type, Type::Tuple(_))),
            unique: header.unique,
            component: header.component || (header.value_type.is_none() && found.value_type == Type::Ref),
            composite: false,
        });
        self.taken.insert(attribute.ident.clone());
        self.schema.insert(attribute.clone());
        // Inside of references what is known only names the entity.
        if !self.is_inside || known.is_none() {
            self.describe(name, Some(attribute.clone()), known.is_none(), found.note);
        }
        let outside = std::mem::replace(&mut self.is_inside, true);
        let inner = self.fields(&column.inner, &inner_namespace(&attribute.ident))?;
        self.is_inside = outside;
        Ok(Some(Field { attribute, spelling: found.spelling, inner }))
    }

    /// The attribute that is called so: as written, or in the namespace but for case and punctuation.
    fn known(&self, header: &Header<'_>, place: usize, namespace: &str) -> Option<&Attribute> {
        if header.is_attribute() {
            return self.schema.get(header.name);
        }
        let wanted = folded(header.name);
        let exact = self.schema.get(&format!("{namespace}/{}", slug(header.name)));
        let alike = |attribute: &&Attribute| {
            attribute.ident.namespace() == Some(namespace)
                && !wanted.is_empty()
                && folded(attribute.ident.name()) == wanted
        };
        let found =
            exact.or_else(|| self.schema.iter().filter(alike).min_by_key(|found| found.ident.clone()));
        // Where another column has that, an earlier import has numbered this one.
        let numbered = || self.schema.get(self.new_ident(header, place, namespace).as_str());
        found.filter(|found| !self.taken.contains(&found.ident)).or_else(numbered)
    }

    fn new_ident(&self, header: &Header<'_>, place: usize, namespace: &str) -> Keyword {
        if header.is_attribute() {
            return Keyword::new(header.name);
        }
        let name = Some(slug(header.name))
            .filter(|name| !name.is_empty())
            .unwrap_or(format!("column-{}", place + 1));
        let numbered = |n: usize| match n {
            1 => Keyword::new(format!("{namespace}/{name}")),
            _ => Keyword::new(format!("{namespace}/{name}-{n}")),
        };
        (1..).map(numbered).find(|ident| !self.taken.contains(ident)).expect("numbers do not end")
    }

    fn describe(&mut self, column: &str, attribute: Option<Attribute>, is_new: bool, note: Option<String>) {
        self.described.push(Described { column: column.to_owned(), attribute, is_new, note });
    }

    /// What the values are; `wanted` if that is known, and else what all of them can be.
    fn values(&self, name: &str, column: &Column, wanted: Option<&Type>) -> Result<Found, Error> {
        let found = |value_type, spelling| Found { value_type, spelling, note: None };
        if let Some(wanted) = wanted {
            let mut spelling = Spelling::default();
            if *wanted == Type::Instant {
                spelling.dates = ORDERS[self.dates(name, &column.dates, true)?.unwrap_or_default()];
            } else if wanted.is_spelled() {
                spelling.decimal = DECIMALS[self.numbers(name, &column.numbers, true)?.unwrap_or_default()];
            }
            return Ok(found(wanted.clone(), spelling));
        }
        let typed = column.longs + column.doubles + column.bools + column.records;
        let plain = |value_type| Ok(found(value_type, Spelling::default()));
        if let Some(Seen { at, text }) = column.first_text.as_ref().filter(|_| self.source.sheet().is_some())
        {
            // The workbook declares these cells to be text, whatever they look like.
            let others = typed + column.numbers.ways[0].fits + column.dates.ways[0].fits;
            let note = (others * 2 >= column.values).then(|| {
                let line = self.source.line(*at);
                format!("{text:?} in row {line} is a text cell; --type converts, --null skips such cells")
            });
            return Ok(Found { note, ..found(Type::String, Spelling::default()) });
        }
        match () {
            () if column.records > 0 => return plain(Type::Ref),
            () if column.values == column.longs => return plain(Type::Long),
            () if column.values == column.longs + column.doubles => return plain(Type::Double),
            () if column.values == column.bools => return plain(Type::Boolean),
            () if column.uuids.holds() && typed == 0 => return plain(Type::Uuid),
            () if column.truth.holds() && typed + column.texts == 0 => return plain(Type::Boolean),
            () => {}
        }
        // What JSON has as a text may be a date, and is no number.
        if column.texts == 0
            && column.doubles + column.bools == 0
            && let Some(way) = self.numbers(name, &column.numbers, false)?
        {
            let value_type = if column.longs > 0 { Type::Bigint } else { number_type(column.sizes[way]) };
            return Ok(found(value_type, Spelling { decimal: DECIMALS[way], ..Spelling::default() }));
        }
        if typed == 0
            && let Some(way) = self.dates(name, &column.dates, false)?
        {
            return Ok(found(Type::Instant, Spelling { dates: ORDERS[way], ..Spelling::default() }));
        }
        Ok(Found { note: self.why_text(column), ..found(Type::String, Spelling::default()) })
    }

    fn numbers(&self, name: &str, numbers: &Either, some: bool) -> Result<Option<usize>, Error> {
        let chosen = self.choices.decimal.map(|decimal| decimal as usize);
        way(numbers, chosen, self.usual.0, some).map_err(|seen| {
            let [point, comma] =
                DECIMALS.map(|decimal| crate::spelling::number(&seen.text, decimal).unwrap_or_default());
            self.doubt(name, seen, &format!("{point} or {comma}"))
                .hint(format!("--decimal point reads {point}, --decimal comma reads {comma}"))
        })
    }

    fn dates(&self, name: &str, dates: &Either, some: bool) -> Result<Option<usize>, Error> {
        let chosen = self.choices.dates.map(|order| order as usize);
        way(dates, chosen, self.usual.1, some).map_err(|seen| {
            let [day, month] = ORDERS.map(|order| {
                let millis = crate::spelling::instant(&seen.text, order).unwrap_or_default();
                annals_edn::Edn::instant(millis).to_string().chars().skip(7).take(10).collect::<String>()
            });
            self.doubt(name, seen, &format!("{day} or {month}"))
                .hint(format!("--dates day-first reads {day}, --dates month-first reads {month}"))
        })
    }

    fn doubt(&self, name: &str, seen: &Seen, what: &str) -> Error {
        let line = self.source.line(seen.at);
        let message = format!(
            "{:?} in line {line}, column {name:?}, may be {what}, and nothing in the file decides",
            seen.text
        );
        Error::new(Code::InvalidArgument, message)
    }

    /// Why a column is text though most of it is something else.
    fn why_text(&self, column: &Column) -> Option<String> {
        // In JSON numbers and truth are told from texts; only dates are texts that could be something else.
        let is_json = column.texts > 0;
        let typed = column.longs + column.doubles + column.bools;
        if let Some(Seen { at, text }) = column.first_text.as_ref().filter(|_| typed >= column.texts) {
            return Some(format!("text, since {text:?} in line {} is one", self.source.line(*at)));
        }
        let [point, comma] = &column.numbers.ways;
        let [day, month] = &column.dates.ways;
        let ways: [(&FitCount, &str); 5] = [
            (&column.truth, "true or false"),
            (point, "a number"),
            (comma, "a number"),
            (day, "a date"),
            (month, "a date"),
        ];
        let ways = ways.into_iter().skip(if is_json { 3 } else { 0 });
        let (way, what) = ways.rev().max_by_key(|(way, _)| way.fits)?;
        let misfit = way.misfit.as_ref().filter(|_| way.fits >= way.misfits)?;
        let (line, text) = (self.source.line(misfit.at), &misfit.text);
        // Errors of spreadsheets begin so: #DIV/0!
        let is_code = !text.starts_with('#') && text.bytes().any(|byte| byte.is_ascii_digit());
        let way_out = match is_code || is_json {
            true => String::new(),
            false => format!("; --null {text:?} leaves such cells out"),
        };
        Some(format!("text, since {text:?} in line {line} is not {what}{way_out}"))
    }

    /// Tells of the columns of a table that are no attributes, since no record has a value there.
    pub fn leave_out_empty(&mut self, columns: &Columns) {
        let source = self.source;
        for name in source.columns().filter(|name| !name.is_empty() && !columns.has(name)) {
            self.describe(name, None, false, Some("without any value, left out".into()));
        }
    }

    /// Makes the chosen column the identity of its entities.
    pub fn key(&mut self, fields: &mut Fields) -> Result<(), Error> {
        let Some(key) = self.choices.key.as_ref().filter(|_| !self.described.is_empty()) else {
            return Ok(());
        };
        let is_key = |column: &&mut Described| {
            is_called(&Header::read(&column.column), key) && column.attribute.is_some()
        };
        let Some(described) = self.described.iter_mut().find(is_key) else {
            let names: Vec<&str> = self.described.iter().map(|column| column.column.as_str()).collect();
            let message = format!("there is no column {key:?}");
            return Err(
                Error::new(Code::InvalidArgument, message).hint(format!("there are {}", names.join(", ")))
            );
        };
        let Some(attribute) = &mut described.attribute else { return Ok(()) };
        if !described.is_new && attribute.unique != Some(Unique::Identity) {
            let ident = &attribute.ident;
            let message = format!("{ident} is in the database and identifies nothing");
            return Err(Error::new(Code::InvalidArgument, message).hint(format!(
                "make it do so first: transact [{{:db/id {ident} :db/unique :db.unique/identity}}]"
            )));
        }
        attribute.unique = Some(Unique::Identity);
        if let Some(Some(field)) = fields.get_mut(described.column.as_str()) {
            field.attribute.unique = attribute.unique;
        }
        Ok(())
    }
}

fn id_field() -> Field {
    let attribute = Attribute {
        ident: Keyword::new(ID),
        value_type: Type::Ref,
        many: false,
        unique: None,
        component: false,
        composite: false,
    };
    Field { attribute, spelling: Spelling::default(), inner: Fields::new() }
}

/// What belongs to `:person/address` is `:person.address/city`.
fn inner_namespace(ident: &Keyword) -> String {
    ident.as_str().replace('/', ".")
}

fn is_called(header: &Header<'_>, name: &str) -> bool {
    let name = name.strip_prefix(':').unwrap_or(name);
    header.name == name || folded(header.name) == folded(name)
}

fn number_type(size: Size) -> Type {
    match size {
        Size { fractions: true, beyond_double: true, .. } => Type::Bigdec,
        Size { fractions: true, .. } => Type::Double,
        Size { beyond_long: true, .. } => Type::Bigint,
        _ => Type::Long,
    }
}

/// The way that the columns without doubt share.
fn agreed(columns: &Columns, either: impl Fn(&Column) -> &Either) -> Option<usize> {
    let mut ways = columns.iter().filter_map(|(_, column)| match either(column).verdict(false) {
        Verdict::Only(way) => Some(way),
        _ => None,
    });
    let first = ways.next()?;
    ways.all(|way| way == first).then_some(first)
}

/// The way to read a column: as chosen, as it shows, or as the others show.
fn way(
    either: &Either,
    chosen: Option<usize>,
    usual: Option<usize>,
    some: bool,
) -> Result<Option<usize>, &Seen> {
    match (either.verdict(some), chosen) {
        (Verdict::Neither, _) => Ok(None),
        (_, Some(way)) => Ok(Some(way).filter(|way| some || either.ways[*way].holds())),
        (Verdict::Same, None) => Ok(usual.or(Some(0))),
        (Verdict::Only(way), None) => Ok(Some(way)),
        (Verdict::Doubtful(seen), None) => usual.map(Some).ok_or(seen),
    }
}
