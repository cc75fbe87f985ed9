//! The definition of a window: `(over (function …) :partition-by … :order-by … :rows [first last])`.

use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error, Node, Span, Symbol};

use crate::batches::sort::SortKey;
use crate::functions::window::{Frame, WindowFunction};
use crate::functions::{Aggregate, PERCENTILE};
use crate::syntax::ast::VarId;
use crate::syntax::parse::order::{is_sort_option, sort_keys};
use crate::syntax::parse::{called, fraction, variable};
use crate::values::datum::Datum;

const EXAMPLE: &str = "for example, [(over (sum ?amount) :partition-by ?customer :order-by ?day) ?total]";
const OPTIONS: [&str; 3] = ["partition-by", "order-by", "rows"];
const FUNCTIONS: [&str; 16] = [
    "row-number",
    "rank",
    "dense-rank",
    "lag",
    "lead",
    "count",
    "sum",
    "avg",
    "min",
    "max",
    "count-distinct",
    "distinct",
    "median",
    PERCENTILE,
    "variance",
    "stddev",
];

/// A window.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    pub function: WindowFunction,
    /// the argument of the function
    pub value: Option<VarId>,
    pub partition: Vec<VarId>,
    /// the column of a key is the number of its variable
    pub order: Vec<SortKey>,
}

/// Numbers the variables of a window, in the order in which they are read.
type Numbering<'n> = &'n mut dyn FnMut(&Symbol) -> VarId;

impl Window {
    /// Reads the arguments of the `over` at `at`.
    ///
    /// # Errors
    /// `INVALID_CLAUSE`.
    pub(crate) fn parse(forms: &[Edn], at: Span, number: Numbering<'_>) -> Result<Window, Error> {
        let Some(call @ [_, ..]) = forms.first().and_then(called) else {
            return Err(invalid(at, "over must start with a window function").hint(EXAMPLE));
        };
        let [partition, order, rows] = options(&forms[1..])?;
        let mut var = |form: &Edn| {
            let hint = "bind the value to a variable in an earlier clause";
            variable(form)
                .map(&mut *number)
                .ok_or_else(|| invalid(form.span, "expected a variable").hint(hint))
        };
        let frame = match (rows, order) {
            (Some(_), None) => return Err(invalid(at, ":rows requires :order-by").hint(EXAMPLE)),
            (Some(rows), _) => frame(rows)?,
            (None, Some(_)) => Frame::UpToTies,
            (None, None) => Frame::PARTITION,
        };
        let (function, value) = function(call, frame)?;
        if let (Some(rows), false) = (rows, matches!(function, WindowFunction::Aggregate(..))) {
            return Err(invalid(rows[0].span, ":rows applies only to an aggregate").hint("remove :rows"));
        }
        let value = value.map(&mut var).transpose()?;
        let keys = partition.unwrap_or_default().iter();
        let keys = keys.flat_map(|form| form.as_vector().unwrap_or(std::slice::from_ref(form)));
        let partition = keys.map(&mut var).collect::<Result<_, _>>()?;
        let order = sort_keys(order.unwrap_or_default(), &mut |form| var(form).map(|var| var.0 as usize))?;
        Ok(Window { function, value, partition, order })
    }

    /// The variables that it reads.
    pub(crate) fn vars(&self) -> impl Iterator<Item = VarId> + '_ {
        let sorted = self.order.iter().map(|key| VarId(key.column as u32));
        self.value.into_iter().chain(self.partition.iter().copied()).chain(sorted)
    }

    pub(crate) fn renamed(mut self, rename: impl Fn(VarId) -> VarId) -> Window {
        self.value.iter_mut().chain(&mut self.partition).for_each(|var| *var = rename(*var));
        self.order.iter_mut().for_each(|key| key.column = rename(VarId(key.column as u32)).0 as usize);
        self
    }
}

/// The forms that follow each of [`OPTIONS`]. None of them is empty.
fn options(forms: &[Edn]) -> Result<[Option<&[Edn]>; 3], Error> {
    let mut found = [None; 3];
    for part in forms.chunk_by(|_, next| next.as_keyword().is_none_or(|word| is_sort_option(word.as_str()))) {
        let name = part[0].as_keyword().map_or("", |name| name.as_str());
        let Some(at) = OPTIONS.iter().position(|known| *known == name) else {
            let hint = "the options of a window are :partition-by, :order-by and :rows";
            return Err(invalid(part[0].span, "invalid window option").hint(hint));
        };
        if part.len() == 1 || found[at].replace(&part[1..]).is_some() {
            return Err(invalid(part[0].span, format!(":{name} is empty or repeated")).hint(EXAMPLE));
        }
    }
    Ok(found)
}

fn frame(forms: &[Edn]) -> Result<Frame, Error> {
    let distance = |form: &Edn, unbounded: i64| if form.is_nil() { Some(unbounded) } else { form.as_long() };
    if let [only] = forms
        && let Some([first, last]) = only.as_seq()
        && let Some((first, last)) = distance(first, i64::MIN).zip(distance(last, i64::MAX))
        && first <= last
    {
        return Ok(Frame::Rows(first, last));
    }
    Err(invalid(forms[0].span, ":rows takes the distances of the first and the last row")
        .hint("write [-6 0] for a row and the six before it, and nil for an end of the partition"))
}

/// The function, and the form of its variable.
fn function(call: &[Edn], frame: Frame) -> Result<(WindowFunction, Option<&Edn>), Error> {
    let (name, at) = (call[0].as_symbol().map_or("", Symbol::as_str), call[0].span);
    if !FUNCTIONS.contains(&name) {
        let hint = match nearest(name, FUNCTIONS.into_iter()) {
            Some(near) => format!("did you mean {near}?"),
            None => format!("the window functions are {}", FUNCTIONS.join(" ")),
        };
        return Err(invalid(at, format!("unknown window function {}", call[0])).hint(hint));
    }
    let is_partial = frame != Frame::PARTITION;
    Ok(match (name, &call[1..]) {
        ("row-number", []) => (WindowFunction::RowNumber, None),
        ("rank", []) => (WindowFunction::Rank, None),
        ("dense-rank", []) => (WindowFunction::DenseRank, None),
        ("row-number" | "rank" | "dense-rank", _) => {
            return Err(invalid(at, format!("{name} takes no arguments")).hint("name the keys in :order-by"));
        }
        ("lag" | "lead", args) => (shift(name, args, at)?, args.first()),
        ("count-distinct" | "distinct" | "median" | PERCENTILE | "variance" | "stddev", _) if is_partial => {
            return Err(invalid(at, format!("{name} applies only to a whole partition"))
                .hint("remove :order-by and :rows; count, sum, avg, min and max can be running or moving"));
        }
        (PERCENTILE, args) => (WindowFunction::Percentile(fraction(args, at)?), args.last()),
        (_, [value]) => {
            (WindowFunction::Aggregate(Aggregate::resolve(&Symbol::new(name), None)?, frame), Some(value))
        }
        _ => return Err(invalid(at, format!("{name} takes one variable")).hint(EXAMPLE)),
    })
}

/// `(lag ?x)`, `(lag ?x rows)` or `(lag ?x rows default)`, and the same for `lead`.
fn shift(name: &str, args: &[Edn], at: Span) -> Result<WindowFunction, Error> {
    let (rows, default) = match args {
        [_] => (1, Datum::Nil),
        [_, Edn { node: Node::Long(rows @ 0..), .. }] => (*rows, Datum::Nil),
        [_, Edn { node: Node::Long(rows @ 0..), .. }, default] if variable(default).is_none() => {
            (*rows, Datum::from_edn(default)?)
        }
        _ => {
            let message =
                format!("{name} takes a variable, and optionally a literal number of rows and a default");
            return Err(
                invalid(at, message).hint(format!("write ({name} ?x), ({name} ?x 2) or ({name} ?x 1 0)"))
            );
        }
    };
    Ok(WindowFunction::Shift(if name == "lag" { -rows } else { rows }, default))
}

fn invalid(at: Span, message: impl Into<String>) -> Error {
    Error::new(Code::InvalidClause, message).at(at)
}
