//! The definition of a window: `(over (function …) :partition-by … :order-by … :rows [first last])`.

use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error, Node, Span, Symbol};

use crate::batches::sort::SortKey;
use crate::functions::window::{Frame, Parameter, WindowFunction};
use crate::functions::{Aggregate, PERCENTILE};
use crate::syntax::ast::VarId;
use crate::syntax::parse::expressions::is_call;
use crate::syntax::parse::order::{is_sort_option, sort_keys};
use crate::syntax::parse::{called, fraction, variable};
use crate::values::datum::Datum;

const EXAMPLE: &str = "for example, [(over (sum ?amount) :partition-by ?customer :order-by ?day) ?total]";
const OPTIONS: [&str; 3] = ["partition-by", "order-by", "rows"];
const FUNCTIONS: [&str; 19] = [
    "row-number",
    "rank",
    "dense-rank",
    "ntile",
    "first-value",
    "last-value",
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
    /// the variables that replace the placeholders in `function`; each has one value in all rows
    pub parameters: Vec<(Parameter, VarId)>,
}

/// Gives the variable for an operand of a window, in the order in which they are read. Its second argument is true for a
/// parameter.
type Numbering<'n> = &'n mut dyn FnMut(&Edn, bool) -> Result<VarId, Error>;

/// The parameters that are not literals.
type Parameters<'f> = Vec<(Parameter, &'f Edn)>;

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
        let mut parameters = Parameters::new();
        let frame = match (rows, order) {
            (Some(_), None) => return Err(invalid(at, ":rows requires :order-by").hint(EXAMPLE)),
            (Some(rows), _) => frame(rows, &mut parameters)?,
            (None, Some(_)) => Frame::UpToTies,
            (None, None) => Frame::PARTITION,
        };
        let (function, value) = function(call, frame, &mut parameters)?;
        if let (Some(rows), None) = (rows, function.frame()) {
            let message = ":rows applies only to an aggregate, first-value and last-value";
            return Err(invalid(rows[0].span, message).hint("remove :rows"));
        }
        let value = value.map(|form| number(form, false)).transpose()?;
        let keys = partition.unwrap_or_default().iter().flat_map(|form| match called(form) {
            Some(_) => std::slice::from_ref(form),
            None => form.as_vector().unwrap_or(std::slice::from_ref(form)),
        });
        let partition = keys.map(|form| number(form, false)).collect::<Result<_, _>>()?;
        let order = sort_keys(order.unwrap_or_default(), &mut |form| Ok(number(form, false)?.0 as usize))?;
        let numbered = |(parameter, form)| Ok((parameter, number(form, true)?));
        let parameters = parameters.into_iter().map(numbered).collect::<Result<_, Error>>()?;
        Ok(Window { function, value, partition, order, parameters })
    }

    /// The variables that it reads.
    pub(crate) fn vars(&self) -> impl Iterator<Item = VarId> + '_ {
        let sorted = self.order.iter().map(|key| VarId(key.column as u32));
        let parameters = self.parameters.iter().map(|(_, var)| *var);
        self.value.into_iter().chain(self.partition.iter().copied()).chain(sorted).chain(parameters)
    }

    pub(crate) fn renamed(mut self, rename: impl Fn(VarId) -> VarId) -> Window {
        self.value.iter_mut().chain(&mut self.partition).for_each(|var| *var = rename(*var));
        self.order.iter_mut().for_each(|key| key.column = rename(VarId(key.column as u32)).0 as usize);
        self.parameters.iter_mut().for_each(|(_, var)| *var = rename(*var));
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

/// Records `form` as `parameter` unless it is a literal. True if it has.
fn add_parameter<'f>(parameters: &mut Parameters<'f>, parameter: Parameter, form: &'f Edn) -> bool {
    let is_computed = variable(form).is_some() || is_call(form);
    parameters.extend(is_computed.then_some((parameter, form)));
    is_computed
}

fn frame<'f>(forms: &'f [Edn], parameters: &mut Parameters<'f>) -> Result<Frame, Error> {
    // The placeholders make the frame count as one that may be empty.
    let mut distance = |form: &'f Edn, parameter: Parameter, unbounded: i64| match form.node {
        Node::Nil => Some(unbounded),
        Node::Long(distance) => Some(distance),
        _ => add_parameter(parameters, parameter, form).then_some(-unbounded.signum()),
    };
    if let [only] = forms
        && let Some([first, last]) = only.as_seq()
        && let Some(first) = distance(first, Parameter::FirstRow, i64::MIN)
        && let Some(last) = distance(last, Parameter::LastRow, i64::MAX)
        && (first <= last || !parameters.is_empty())
    {
        return Ok(Frame::Rows(first, last));
    }
    Err(invalid(forms[0].span, ":rows takes the distances of the first and the last row")
        .hint("write [-6 0] for a row and the six before it, and nil for an end of the partition"))
}

/// The function, and the form of its variable.
fn function<'f>(
    call: &'f [Edn],
    frame: Frame,
    parameters: &mut Parameters<'f>,
) -> Result<(WindowFunction, Option<&'f Edn>), Error> {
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
        ("ntile", args) => (ntile(args, at, parameters)?, None),
        ("first-value", [value]) => (WindowFunction::FirstValue(frame), Some(value)),
        ("last-value", [value]) => (WindowFunction::LastValue(frame), Some(value)),
        ("lag" | "lead", args) => (shift(name, args, at, parameters)?, args.first()),
        ("count-distinct" | "distinct" | "median" | PERCENTILE | "variance" | "stddev", _) if is_partial => {
            return Err(invalid(at, format!("{name} applies only to a whole partition"))
                .hint("remove :order-by and :rows; count, sum, avg, min and max can be running or moving"));
        }
        (PERCENTILE, [fraction, value]) if add_parameter(parameters, Parameter::Fraction, fraction) => {
            (WindowFunction::Percentile(0.0), Some(value))
        }
        (PERCENTILE, args) => (WindowFunction::Percentile(fraction(args, at)?), args.last()),
        (_, [value]) => {
            (WindowFunction::Aggregate(Aggregate::resolve(&Symbol::new(name), None)?, frame), Some(value))
        }
        _ => return Err(invalid(at, format!("{name} takes one variable")).hint(EXAMPLE)),
    })
}

fn ntile<'f>(args: &'f [Edn], at: Span, parameters: &mut Parameters<'f>) -> Result<WindowFunction, Error> {
    match args {
        [Edn { node: Node::Long(buckets @ 1..), .. }] => Ok(WindowFunction::Ntile(*buckets)),
        [buckets] if add_parameter(parameters, Parameter::Buckets, buckets) => Ok(WindowFunction::Ntile(1)),
        _ => {
            Err(invalid(at, "ntile takes a positive number of buckets").hint("write (ntile 4) for quartiles"))
        }
    }
}

/// `(lag ?x)`, `(lag ?x rows)` or `(lag ?x rows default)`, and the same for `lead`.
fn shift<'f>(
    name: &str,
    args: &'f [Edn],
    at: Span,
    parameters: &mut Parameters<'f>,
) -> Result<WindowFunction, Error> {
    let rows = match args {
        [_] => 1,
        [_, rows] | [_, rows, _] if let Node::Long(rows @ 0..) = rows.node => rows,
        [_, rows] | [_, rows, _] if add_parameter(parameters, Parameter::Distance, rows) => 1,
        _ => {
            let message = format!("{name} takes a variable, and optionally a number of rows and a default");
            return Err(
                invalid(at, message).hint(format!("write ({name} ?x), ({name} ?x 2) or ({name} ?x 1 0)"))
            );
        }
    };
    let default = match args.get(2) {
        Some(default) if !add_parameter(parameters, Parameter::Default, default) => Datum::from_edn(default)?,
        _ => Datum::Nil,
    };
    Ok(WindowFunction::Shift(if name == "lag" { -rows } else { rows }, default))
}

fn invalid(at: Span, message: impl Into<String>) -> Error {
    Error::new(Code::InvalidClause, message).at(at)
}
