//! Tests of functions and aggregates on literal values.

mod columns;

use annals_edn::{Code, Edn, Error, Symbol, read_one};

use super::{Aggregate, Function, Nested, Operand};
use crate::values::datum::{Datum, DatumColumn};

struct NoQueries;

impl Nested for NoQueries {
    fn run(&self, _: &Edn, _: &[Operand<'_>]) -> Result<Datum, Error> {
        Ok(Datum::Nil)
    }
}

fn data(text: &str) -> Vec<Datum> {
    let forms = read_one(text).expect("test data read");
    forms.as_vector().expect("a vector").iter().map(|form| Datum::from_edn(form).expect("a datum")).collect()
}

/// `(name args…)`, as the text of its answer or the code of its error.
fn call(name: &str, args: &str) -> String {
    let args = data(&format!("[{args}]"));
    let answer = Function::resolve(&Symbol::new(name), args.len()).and_then(|function| function.call(&args));
    answer.map_or_else(|error| error.code().as_str().to_owned(), |datum| datum.to_edn().to_string())
}

#[test]
fn arithmetic_widens_and_refuses() {
    for (name, args, wanted) in [
        ("/", "7 2", "3"),
        ("/", "-7 2", "-3"),
        ("/", "7N 2", "3N"),
        ("/", "7M 2", "3.5M"),
        ("/", "7.0 2", "3.5"),
        ("/", "1.0 0", "DIVISION_BY_ZERO"),
        ("/", "1M 3", "FUNCTION_FAILED"),
        ("+", "9223372036854775807 1", "INTEGER_OVERFLOW"),
        ("+", "9223372036854775807 1N", "9223372036854775808N"),
        ("+", "1 1.5M", "2.5M"),
        ("+", "\"a\" 1", "FUNCTION_FAILED"),
        ("+", "", "0"),
        ("-", "5", "-5"),
        ("mod", "-7 2", "1"),
        ("rem", "-7 2", "-1"),
        ("quot", "7.5 2", "3.0"),
        ("abs", "-9223372036854775808", "INTEGER_OVERFLOW"),
        ("max", "1 2.5 2", "2.5"),
    ] {
        assert_eq!(call(name, args), wanted, "({name} {args})");
    }
}

#[test]
fn comparison_and_equality() {
    for (name, args, wanted) in [
        ("<", "1 1.5", "true"),
        ("<", "9007199254740993 9007199254740992.0", "false"),
        ("<", "\"a\" 1", "false"),
        ("<", ":a \"b\"", "true"),
        (">", "##NaN 1.0", "false"),
        ("=", "1 1N", "true"),
        ("=", "1 1.0", "false"),
        ("=", "1.0M 1.00M", "true"),
        ("=", "##NaN ##NaN", "false"),
        ("=", "[1 2] [1N 2]", "true"),
        ("==", "1 1.0 1M 1N", "true"),
        ("not=", "1 2 2", "true"),
        ("compare", "1 2", "-1"),
    ] {
        assert_eq!(call(name, args), wanted, "({name} {args})");
    }
}

#[test]
fn text_names_and_collections() {
    for (name, args, wanted) in [
        ("str", "\"a\" 1 nil :b", "\"a1:b\""),
        ("name", ":a/b", "\"b\""),
        ("namespace", ":b", "nil"),
        ("keyword", "\"a\" \"b\"", ":a/b"),
        ("subs", "\"häuser\" 1 3", "\"äu\""),
        ("subs", "\"abc\" 2 9", "FUNCTION_FAILED"),
        ("clojure.string/join", "\", \" [1 2]", "\"1, 2\""),
        ("clojure.string/split", "\"a1b22\" \"[0-9]\"", "[\"a\" \"b\"]"),
        ("re-find", "\"(a)(x)?\" \"ba\"", "[\"a\" \"a\" nil]"),
        ("re-matches", "\"a|ab\" \"ab\"", "\"ab\""),
        ("re-find", "\"(?=a)\" \"a\"", "FUNCTION_FAILED"),
        ("count", "\"abc\"", "3"),
        ("get", "{1 :y} 1", ":y"),
        ("get-in", "{:a {:b 2}} [:a :b]", "2"),
        ("nth", "[1 2] 5 :none", ":none"),
        ("range", "1 6 2", "[1 3 5]"),
        ("range", "5 1 -2", "[5 3]"),
        ("sort", "[3 1N 2.5]", "[1N 2.5 3]"),
        ("untuple", "5", "FUNCTION_FAILED"),
    ] {
        assert_eq!(call(name, args), wanted, "({name} {args})");
    }
}

#[test]
fn text_that_would_be_too_long_is_not_made() {
    let many = Datum::text(&"a".repeat(1_000_000));
    let (one, regex, by) = (Datum::text("a"), Datum::Regex("a".into()), Datum::text(&"b".repeat(100)));
    let parts = Datum::vector(vec![by.clone(); 400_000]);
    for (name, args) in [
        ("clojure.string/replace", vec![many.clone(), one.clone(), by.clone()]),
        ("clojure.string/replace", vec![many.clone(), regex.clone(), by.clone()]),
        ("clojure.string/join", vec![one, parts]),
        ("str", vec![many.clone(); 40]),
        ("pr-str", vec![many; 40]),
    ] {
        let function = Function::resolve(&Symbol::new(name), args.len()).expect("known");
        let refused = function.call(&args).expect_err(name);
        assert_eq!(refused.code(), Code::FunctionFailed, "{name}");
    }
}

/// The same as a clause answers it, which no value leaves that is too large.
fn answered(name: &str, args: &[Datum]) -> Result<Datum, Code> {
    let function = Function::resolve(&Symbol::new(name), args.len()).expect("known");
    let operands: Vec<Operand<'_>> = args.iter().map(Operand::Const).collect();
    let done = function.eval_batch(&operands, 1, &NoQueries);
    done.errors.first().map_or_else(|| Ok(done.column.get(0)), |(_, error)| Err(error.code()))
}

#[test]
fn a_decimal_with_a_few_digits_far_from_the_point_is_too_large() {
    for mut number in data("[1e1000M 1e-1000M 1.5M]") {
        let squared: Result<(), Code> = (0..20).try_for_each(|_| {
            number = answered("*", &[number.clone(), number.clone()])?;
            Ok(())
        });
        assert_eq!(squared, Err(Code::FunctionFailed), "{number:?}");
    }
    assert_eq!(call("*", "1e1000M 1e1000M 1e-1000M 1e-1000M"), "FUNCTION_FAILED", "what lies between");
    assert_eq!(call("*", "1e500M 1e500M 1e-1000M"), "1M");
}

#[test]
fn names_do_not_double_without_end() {
    let mut name = Datum::text(&"a".repeat(1 << 20));
    let doubled: Result<(), Code> = (0..20).try_for_each(|_| {
        name = answered("keyword", &[name.clone(), name.clone()])?;
        Ok(())
    });
    assert_eq!(doubled, Err(Code::FunctionFailed));
}

#[test]
fn what_many_parts_share_counts_each_time() {
    let long = Datum::text(&"a".repeat(1 << 20));
    assert_eq!(answered("repeat", &[Datum::long(2000), long]), Err(Code::FunctionFailed));
    let numbers = answered("range", &[Datum::long(10_000)]).expect("so many fit");
    let lookup = Datum::map(vec![(Datum::long(1), numbers)]);
    let ones = Datum::vector(vec![Datum::long(1); 500]);
    let mapcat = Function::resolve(&Symbol::new("mapcat"), 2).expect("known");
    let refused = mapcat.call(&[lookup, ones]).expect_err("it is not made first");
    assert_eq!(refused.code(), Code::FunctionFailed);
}

#[test]
fn regular_expressions_mean_what_they_mean_in_java() {
    for (pattern, text, wanted) in [
        (r"\\w+", "crème_2", r#"["cr" "me_2"]"#),
        (r"[^\\w]+", "crème", r#"["è"]"#),
        (r"[\\d-]+", "٤٢ 4-2", r#"["4-2"]"#),
        (r"\\s+", "a\u{a0}b c", r#"[" "]"#),
        ("(?i)ö", "Ö ö", r#"["ö"]"#),
        ("(?iu)ö", "Ö ö", r#"["Ö" "ö"]"#),
        ("(?i)[x-zb]+", "aXbYc", r#"["XbY"]"#),
        ("(?i)x(?-i)y", "XY Xy", r#"["Xy"]"#),
        ("(?i:a)b|c", "AB Ab C c", r#"["Ab" "c"]"#),
        (r"(?U)\\w+", "crème", r#"["crème"]"#),
        (r"\\p{Alpha}+", "crème", r#"["cr" "me"]"#),
        (r"\\P{Alpha}", "crème", r#"["è"]"#),
        (r"\\p{L}+", "crème", r#"["crème"]"#),
        ("a.", "a\r ab", r#"["ab"]"#),
        ("(?s)a.", "a\n", r#"["a\n"]"#),
        ("(?m)a$", "a\r\nb", r#"["a"]"#),
        ("[a-c&&[^b]]+", "abc", r#"["a" "c"]"#),
    ] {
        assert_eq!(call("re-seq", &format!("\"{pattern}\" \"{text}\"")), wanted, "{pattern}");
    }
    for (name, args, wanted) in [
        ("clojure.string/replace", r##"#"[^0-9]" "+46 70-1" """##, "FUNCTION_FAILED"),
        ("clojure.string/replace", r##""+46 70-1" #"[^0-9]" """##, r#""46701""#),
        ("clojure.string/replace", r##""abab" #"(a)(b)" "$2$1\\$""##, r#""ba$ba$""#),
        ("clojure.string/replace", r##""ab" #"a" "$1""##, "FUNCTION_FAILED"),
        ("clojure.string/replace", r#""a.b" "." "$""#, r#""a$b""#),
        ("clojure.string/replace-first", r##""abab" #"a." "x""##, r#""xab""#),
        ("re-matches", r##"#"a|ab" "ab""##, r#""ab""#),
        ("re-matches", r##"#"a" "a\n""##, "nil"),
        ("str", r##"#"\d" 1"##, r#""\\d1""#),
    ] {
        assert_eq!(call(name, args), wanted, "({name} {args})");
    }
}

#[test]
fn instants_have_parts_and_methods() {
    let instant = "#inst \"1969-12-31T23:30:05.250Z\"";
    for (name, wanted) in [
        ("year", "1969"),
        ("month", "12"),
        ("day", "31"),
        (".getYear", "69"),
        (".getMonth", "11"),
        (".getDate", "31"),
        (".getDay", "3"),
        (".getHours", "23"),
        (".getMinutes", "30"),
        (".getSeconds", "5"),
        (".getTime", "-1794750"),
    ] {
        assert_eq!(call(name, instant), wanted, "{name}");
    }
    for (name, args, wanted) in [
        ("year", "5", "FUNCTION_FAILED"),
        (".before", "#inst \"2022\" #inst \"2023\"", "true"),
        (".after", "#inst \"2022\" 5", "FUNCTION_FAILED"),
        (".compareTo", "\"Sencha\" \"B\"", "17"),
        (".compareTo", "\"Assam\" \"Ass\"", "2"),
        (".compareTo", "\"Assam\" 5", "FUNCTION_FAILED"),
        (".indexOf", "\"Assam\" \"z\"", "-1"),
        (".equals", "3 3N", "false"),
        ("tx->t", "8796093022210", "2"),
        ("t->tx", "2", "8796093022210"),
        ("tx->t", "13194139534312", "FUNCTION_FAILED"),
    ] {
        assert_eq!(call(name, args), wanted, "({name} {args})");
    }
}

#[test]
fn a_failing_row_is_marked_and_the_rest_goes_on() {
    let divisors = DatumColumn::from_data(data("[1 0 2]"));
    let ten = Datum::long(10);
    let args = [Operand::Const(&ten), Operand::Column(&divisors)];
    let function = Function::resolve(&Symbol::new("/"), 2).expect("known");
    let done = function.eval_batch(&args, 3, &NoQueries);
    let codes: Vec<_> = done.errors.iter().map(|(row, error)| (*row, error.code())).collect();
    assert_eq!(codes, [(1, Code::DivisionByZero)]);
    assert_eq!((done.column.get(0), done.column.get(2)), (Datum::long(10), Datum::long(5)));
}

#[test]
fn columns_and_single_calls_calculate_alike() {
    let sides = ["[1 5 9007199254740993 -3 0]", "[1.5 ##NaN 3.0 -0.0 1e300]", "[1M 2.50M 3N 4 5.0]"];
    let constants = data("[3 3.0 0 0.0 2.25M 9223372036854775807]");
    for (x, y) in sides.iter().flat_map(|x| sides.map(|y| (data(x), data(y)))) {
        let (left, right) = (DatumColumn::from_data(x.clone()), DatumColumn::from_data(y.clone()));
        let constant = constants.iter().map(|constant| (Operand::Const(constant), vec![constant.clone(); 5]));
        for (other, others) in constant.chain([(Operand::Column(&right), y)]) {
            for name in ["+", "-", "*", "/"] {
                let function = Function::resolve(&Symbol::new(name), 2).expect("known");
                let done = function.eval_batch(&[Operand::Column(&left), other], 5, &NoQueries);
                for row in 0..5 {
                    let wanted = function.call(&[x[row].clone(), others[row].clone()]);
                    let failed = done.errors.iter().find(|(at, _)| *at as usize == row);
                    let found = failed.map_or(Ok(done.column.get(row)), |(_, error)| Err(error.clone()));
                    let shown = |answer: &Result<Datum, Error>| match answer {
                        Ok(datum) => datum.to_edn().to_string(),
                        Err(error) => error.to_string(),
                    };
                    assert_eq!(shown(&found), shown(&wanted), "({name} {:?} {:?})", x[row], others[row]);
                }
            }
        }
    }
}

#[test]
fn decimals_of_any_scales_are_summed_exactly() {
    for (values, sum) in [
        ("[1.10M 2.2M 3M]", "6.30M"),
        ("[0.1M 0.02M 0.003M 0.0004M 0.00005M 0.000006M]", "0.123456M"),
        ("[9223372036854775807M 9223372036854775807.0M 1N 1]", "18446744073709551616.0M"),
        ("[12345678901234567890123.5M -0.5M]", "12345678901234567890123.0M"),
    ] {
        let column = DatumColumn::from_data(data(values));
        let rows: Vec<u32> = (0..column.len() as u32).collect();
        let aggregate = Aggregate::resolve(&Symbol::new("sum"), None).expect("known");
        assert_eq!(aggregate.apply(&column, &rows, 1).unwrap().to_edn().to_string(), sum, "{values}");
    }
}

#[test]
fn columns_and_single_calls_agree() {
    let sides = ["[1 5 3 3]", "[1.5 ##NaN 3.0 -0.0]", "[\"a\" \"abba\" \"\" \"cb\"]", "[:a 1 2.5 \"x\"]"];
    let constants = data("[3 3.0 \"b\" \"\" :a]");
    let names = ["<", "<=", ">", ">=", "=", "!=", "starts-with?", "ends-with?", "includes?"];
    for side in sides {
        let items = data(side);
        let column = DatumColumn::from_data(items.clone());
        for (constant, name) in constants.iter().flat_map(|c| names.map(|name| (c, name))) {
            let known = Function::resolve(&Symbol::new(name), 2);
            let function =
                known.or_else(|_| Function::resolve(&Symbol::new(format!("clojure.string/{name}")), 2));
            let function = function.expect("known");
            let args = [Operand::Column(&column), Operand::Const(constant)];
            let (selected, errors) = function.filter_batch(&args, items.len(), &NoQueries);
            let (mut wanted, mut failed) = (Vec::new(), Vec::new());
            for (row, item) in (0..).zip(&items) {
                match function.call(&[item.clone(), constant.clone()]) {
                    Ok(answer) => wanted.extend(answer.truthy().then_some(row)),
                    Err(error) => failed.push((row, error.to_string())),
                }
            }
            let errors: Vec<_> = errors.iter().map(|(row, error)| (*row, error.to_string())).collect();
            assert_eq!((selected, errors), (wanted, failed), "({name} {side} {constant:?})");
        }
    }
}

fn aggregate(name: &str, number: Option<u64>, values: &str) -> String {
    let column = DatumColumn::from_data(data(values));
    let rows: Vec<u32> = (0..column.len() as u32).collect();
    let answer =
        Aggregate::resolve(&Symbol::new(name), number).and_then(|found| found.apply(&column, &rows, 7));
    answer.map_or_else(|error| error.code().as_str().to_owned(), |datum| datum.to_edn().to_string())
}

#[test]
fn aggregates_of_one_group() {
    for (name, number, values, wanted) in [
        ("sum", None, "[1 2 3]", "6"),
        ("sum", None, "[1N 2]", "3N"),
        ("sum", None, "[1 2.5]", "3.5"),
        ("sum", None, "[9223372036854775807 1]", "INTEGER_OVERFLOW"),
        ("sum", None, "[9223372036854775807 1 -1]", "9223372036854775807"),
        ("sum", None, "[\"a\"]", "FUNCTION_FAILED"),
        ("avg", None, "[8 12 34 42]", "24.0"),
        ("avg", None, "[1M 2]", "1.5"),
        ("median", None, "[8 12 34 42]", "23"),
        ("median", None, "[1 2.5]", "1.75"),
        ("variance", None, "[8 12 34 42]", "206.0"),
        ("stddev", None, "[8 12 34 42]", "14.352700094407323"),
        ("min", None, "[\"a\" 1]", "1"),
        ("max", None, "[##NaN 1.0]", "##NaN"),
        ("min", None, "[1N 1]", "1"),
        ("min", Some(2), "[199 260 199]", "[199 199]"),
        ("max", Some(2), "[1 3 2]", "[3 2]"),
        ("count-distinct", None, "[1 1 2]", "2"),
        ("distinct", None, "[2 1 1]", "#{1 2}"),
    ] {
        assert_eq!(aggregate(name, number, values), wanted, "({name} {values})");
    }
}

#[test]
fn sums_of_doubles_do_not_depend_on_their_order() {
    for (name, wanted) in [("sum", "2.0"), ("avg", "0.5")] {
        assert_eq!(aggregate(name, None, "[1e100 1.0 -1e100 1.0]"), wanted);
        assert_eq!(aggregate(name, None, "[1.0 1e100 1.0 -1e100]"), wanted);
    }
    assert_eq!(aggregate("avg", None, "[0.1 0.2 0.3]"), "0.2");
    assert_eq!(aggregate("sum", None, "[0.1 0.2]"), "0.30000000000000004");
    assert_eq!(aggregate("sum", None, "[1.7976931348623157e308 1.7976931348623157e308]"), "##Inf");
    assert_eq!(aggregate("sum", None, "[5e-324 5e-324]"), "1e-323");
    assert_eq!(aggregate("variance", None, "[1e308 1e308]"), "0.0");
}

#[test]
fn draws_follow_the_seed_and_not_the_order() {
    assert_eq!(aggregate("rand", Some(5), "[1 2 3]"), aggregate("rand", Some(5), "[3 2 1]"));
    let sample = aggregate("sample", Some(5), "[1 2 2 3]");
    assert_eq!(sample.matches(char::is_numeric).count(), 3, "{sample}");
}
