//! Tests that every row and cell of a file is read, rejected with its line, or listed as skipped.

use std::sync::Arc;

use annals_seeds::seeds;
use fastrand::Rng;
use serde_json::{Value, json};

use super::*;

const SEEDS: u64 = 400;

fn read(name: &str, text: &str, reading: &Reading) -> Result<Source, Error> {
    let source = Source::read(Path::new(name), Vec::<u8>::from(text).into(), reading)?;
    source.check_has_records().map(|()| source)
}

/// Each record as `name=value name=value`, or as `rejected LINE`.
fn records(source: &Source) -> Vec<String> {
    let value = |(name, datum): &(Arc<str>, Datum)| match datum {
        Datum::Cell(text) | Datum::Text(text) => format!("{name}={text}"),
        Datum::Long(long) => format!("{name}={long}"),
        other => format!("{name}={other:?}"),
    };
    let mut records = source.records();
    let record = |at| match records.read(at) {
        Ok(record) => Some(record?.iter().map(value).collect::<Vec<_>>().join(" ")),
        Err(_) => Some(format!("rejected {}", source.line(at))),
    };
    (0..source.len()).filter_map(record).collect()
}

/// The records, separated by slashes, or the error with its hint.
fn outcome(name: &str, text: &str, reading: &Reading) -> String {
    match read(name, text, reading) {
        Ok(source) => records(&source).join("/"),
        Err(error) => format!("{}; {}", error.message(), error.hint_text().unwrap_or_default()),
    }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

/// A string with characters that are special in tables and JSON.
fn awkward(rng: &mut Rng) -> String {
    let parts = ["a", "ü", " ", "\"", ",", ";", "\t", "|", "\n", "\r\n", "}", "]", "\\", "7"];
    let text: String = (0..rng.usize(..5)).map(|_| pick(rng, &parts)).collect();
    text.trim().to_owned()
}

#[test]
fn every_row_of_a_generated_table_is_read_rejected_or_listed() {
    let mut detected = 0;
    for seed in seeds(0..SEEDS) {
        let rng = &mut Rng::with_seed(seed);
        let (separator, end) = (pick(rng, &[',', ';', '\t', '|']), pick(rng, &["\n", "\r\n", "\r"]));
        let (between, width) = (format!("{separator}{}", pick(rng, &["", " "])), rng.usize(2..6));
        let titles = rng.usize(..3);
        let mut text: String = (0..titles).map(|n| format!("Title {n}{end}")).collect();
        text += &(0..width).map(|column| format!("c{column}")).collect::<Vec<_>>().join(&between);
        let mut expected = Vec::new();
        for row in 0..rng.usize(8..30) {
            text += &end.repeat(rng.usize(1..3));
            let mut cells: Vec<String> = (0..width).map(|_| awkward(rng)).collect();
            cells[0] = format!("r{row}");
            let values = cells.iter().enumerate().filter(|(_, cell)| !cell.is_empty());
            expected.push(values.map(|(at, cell)| format!("c{at}={cell}")).collect::<Vec<_>>().join(" "));
            if rng.u8(..12) == 0 {
                cells.push("extra".into());
                expected[row] =
                    format!("rejected {}", text.replace("\r\n", "\n").split(['\r', '\n']).count());
            }
            let cells: Vec<_> = cells.iter().map(|cell| crate::cell::quoted(cell, separator)).collect();
            text += &cells.join(&between);
        }
        let explicit =
            Reading { quotes: Some(Quotes::Double), header: Some(titles + 1), ..Reading::default() };
        for reading in [Reading::default(), explicit] {
            match read("a.csv", &text, &reading) {
                Ok(source) => {
                    assert_eq!(records(&source), expected, "seed {seed}: {text:?}");
                    let listed = source.notes().iter().filter(|note| note.contains("\"Title")).count();
                    assert_eq!(listed, titles, "seed {seed}");
                    detected += u64::from(reading.header.is_none());
                }
                Err(error) => {
                    let names_flag = error.hint_text().is_some_and(|hint| hint.contains("--"));
                    assert!(reading.header.is_none() && names_flag, "seed {seed}: {error} {text:?}");
                }
            }
        }
    }
    assert!(detected * 10 >= SEEDS * 9, "only {detected} tables were read without flags");
}

#[test]
fn stray_quotes_never_join_rows() {
    for seed in seeds(0..SEEDS) {
        let rng = &mut Rng::with_seed(seed);
        let (separator, end) = (pick(rng, &[",", "\t"]), pick(rng, &["\n", "\r\n"]));
        let mut rows = vec![["no", "title", "year"].join(separator)];
        let mut expected = Vec::new();
        for no in 0..rng.usize(2..12) {
            let odd = pick(rng, &["\"Morning", "12\"", "12\" mix", "\"Red\" live", "\""]);
            let title = if rng.u8(..3) == 0 { odd } else { "Noon" };
            rows.push([&no.to_string(), title, "1977"].join(separator));
            expected.push(format!("no={no} title={title} year=1977"));
        }
        let text = rows.join(end);
        match read("a.txt", &text, &Reading::default()) {
            Ok(source) => assert_eq!(records(&source), expected, "seed {seed}"),
            Err(error) => {
                assert!(error.hint_text().unwrap().contains("--quotes none"), "seed {seed}: {error}")
            }
        }
        let literal = Reading { quotes: Some(Quotes::None), ..Reading::default() };
        assert_eq!(outcome("a.txt", &text, &literal), expected.join("/"), "seed {seed}");
    }
}

#[test]
fn stray_quotes_are_found_whatever_surrounds_them() {
    let rows = "1,\"bolt,5\n2,nut,6\n3,pipe 3\",7\n4,x,8\n";
    let texts = [
        format!("item/id,item/name,item/size\n{rows}"),
        format!("id,name,size,\n{rows}"),
        format!("id,name,size\n{}", rows.replace('\n', ",\n")),
        format!("id,name,size\n{}", rows.replace(',', ", ")),
        format!("id,name,size\n{rows}5,\"a\nb\",9\n6,\"c\nd\",9\n"),
    ];
    for text in texts {
        assert!(outcome("a.csv", &text, &Reading::default()).contains("join lines 2 to 4"), "{text}");
    }
}

#[test]
fn a_single_column_keeps_its_separators() {
    for seed in seeds(0..SEEDS) {
        let rng = &mut Rng::with_seed(seed);
        let (separator, inner) = (pick(rng, &[',', '\t']), pick(rng, &[",", ";", "\t", "|"]));
        let values: Vec<String> =
            (0..rng.usize(1..6)).map(|_| format!("x{inner}{}y", awkward(rng))).collect();
        let rows: String =
            values.iter().map(|value| format!("{}\r\n", crate::cell::quoted(value, separator))).collect();
        let name = pick(rng, &["a/s", "a/s:string", ":s"]);
        let expected: Vec<String> = values.iter().map(|value| format!("{name}={value}")).collect();
        let export = format!("\u{feff}{name}\r\n{rows}");
        assert_eq!(outcome("a", &export, &Reading::default()), expected.join("/"), "seed {seed}");
    }
    let first = Reading { header: Some(1), ..Reading::default() };
    assert_eq!(outcome("a.csv", "name\nSmith, John\nDoe, Jane\n", &first), "name=Smith, John/name=Doe, Jane");
}

#[test]
fn every_record_of_generated_json_is_read() {
    for seed in seeds(0..SEEDS) {
        let rng = &mut Rng::with_seed(seed);
        let texts: Vec<String> = (0..rng.usize(1..8)).map(|_| awkward(rng)).collect();
        let expected: Vec<String> =
            texts.iter().enumerate().map(|(n, text)| format!("n={n} none=Null s={text}")).collect();
        let nothing = [json!(null), json!({}), json!({"a": null}), json!({"a": {"b": []}})];
        let object = |(n, text)| json!({"n": n, "none": nothing[rng.usize(..4)], "s": text});
        let objects: Vec<Value> = texts.iter().enumerate().map(object).collect();
        let wrapped = json!({"count": 1, "da.ta": {"note": awkward(rng), "items": objects}});
        let write = |value: &Value| if seed % 2 == 0 { format!("{value}") } else { format!("{value:#}") };
        let by_lines: String = objects.iter().map(|object| format!("{object}\r\n\n")).collect();
        for text in
            [write(&json!(objects)), by_lines, objects.iter().map(|object| write(object) + "\n").collect()]
        {
            assert_eq!(outcome("a.json", &text, &Reading::default()), expected.join("/"), "seed {seed}");
        }
        assert!(
            outcome("a.json", &write(&wrapped), &Reading::default()).contains("--records \"da.ta.items\"")
        );
        let reading = |path: &str| Reading { records: Some(path.into()), ..Reading::default() };
        let source = read("a.json", &write(&wrapped), &reading("da.ta.items")).unwrap();
        assert_eq!(records(&source), expected, "seed {seed}");
        assert!(source.notes()[0].ends_with("\"count\", \"da.ta.note\""), "{:?}", source.notes());
        assert_eq!(read("a.json", &write(&wrapped), &reading(".")).unwrap().len(), 1);
        assert!(outcome("a.json", &write(&wrapped), &reading("da")).contains("\"da.ta.items\""));
    }
}

#[test]
fn layouts_are_detected() {
    let cases = [
        ("sep=;\na;b\n1,5;2,5\n", "a=1,5 b=2,5"),
        ("a;b\n1,5;2,5\n", "a=1,5 b=2,5"),
        ("\"a,b\";\"c,d\"\n\"w,x\";\"y,z\"\n", "a,b=w,x c,d=y,z"),
        ("Report,,\n,,\na,b,c\n1,2,3\n,,\n", "a=1 b=2 c=3"),
        ("Account,Main\n\na,b,c\n1,2,3\n4,5,6\n", "a=1 b=2 c=3/a=4 b=5 c=6"),
        (",a,b,\n,1,2,\n", "a=1 b=2"),
        (",a,b\nv,x,y\nu,z,w\n", "=v a=x b=y/=u a=z b=w"),
        (",a\n0,x\n1,y\n", "=0 a=x/=1 a=y"),
        ("a,b\nx,y\nz,w\nu,v,t\n", "a=x b=y/a=z b=w/rejected 4"),
        ("a,b\r\nAnn,\"High St\nOslo, Norway\"\r\n", "a=Ann b=High St\nOslo, Norway"),
        ("\u{feff}x/a,x/b\r\n1,\"y\r\nz,w\"\r\n", "x/a=1 x/b=y\r\nz,w"),
        ("a,b\nAnn,\"1 Main St\nSpringfield, IL\"", "a=Ann b=1 Main St\nSpringfield, IL"),
        ("People\n\na,b\nAnn,Oslo\n", "a=Ann b=Oslo"),
        ("People\na,b\nAnn,5\n", "a=Ann b=5"),
        ("a,,c\nAnn,x,Oslo\nBob,y,Rome", "a=Ann =x c=Oslo/a=Bob =y c=Rome"),
        ("[{\"a\":1},5]", "a=1/rejected 1"),
        ("[{\"a\":1},null]", "a=1/rejected 1"),
        ("x/a:long,x/b:long\n", ""),
        ("{\"a\": 1, \"a\": 2}\n{\"a\": 3}\n", "rejected 1/a=3"),
        ("[{\"a\": 1}\n;{\"a\": 2}\n]", "a=1/rejected 2"),
        (" \n", ""),
    ];
    for (text, expected) in cases {
        assert_eq!(outcome("a", text, &Reading::default()), expected, "{text}");
    }
}

#[test]
fn ambiguous_and_empty_files_are_errors() {
    let cases = [
        ("Ann,34\nBob,35\n", "--columns"),
        ("pet,,,owner\nRex,dog,brown,Ann\nTom,cat,grey,Bob\n", "--header 1 or --header 2"),
        ("name\nSmith, John\nDoe, Jane\nLee, Al", "--header 1 or --header 2"),
        ("name\nCher\nSmith, John\nDoe, Jane\nLee, Al", "--header 1 or --header 3"),
        ("name,\nAnn,x\nBob,y\n", "--header 1 or --header 2"),
        ("a/s\n\nred;blue\ngreen;5\n", "--header 1 or --header 3"),
        ("name,city\n\nAnn,Oslo,Norway\nBob,Rome,Italy", "--header 1 or --header 3"),
        ("Person,,Place\nname,age,city\nAnn,5,Oslo\n", "--header 1 or --header 2"),
        ("[{\"a\": 1}, null", "truncated"),
        ("name;price, EUR\ntea;1,5\n", "--separator ',' or --separator ';'"),
        ("a,b\n1,\"x\n2,y\n", "line 2 is never closed"),
        ("a,b\n", "no rows"),
        (",,\n", "no records"),
        ("{}", "no records"),
        ("[{\"a\": 1},", "truncated"),
        ("<table>\n<tr><td>a</td></tr>\n</table>", "HTML"),
    ];
    for (text, expected) in cases {
        let outcome = outcome("a", text, &Reading::default());
        assert!(outcome.contains(expected), "{text}: {outcome}");
    }
    assert!(outcome("a.edn", "; only a comment\n", &Reading::default()).contains("no records"));
}

#[test]
fn specified_names_may_also_be_in_the_file() {
    let reading = Reading { columns: vec!["name".into(), "a;b".into()], ..Reading::default() };
    assert_eq!(read("a.csv", "x;1\ny;2\n", &reading).unwrap().header(), Some("name;\"a;b\""));
    assert_eq!(outcome("a.csv", "name;\"a;b\"\n1,5;2,5\n", &reading), "name=1,5 a;b=2,5");
    let replacing = Reading { header: Some(2), nulls: vec!["-".into()], ..reading };
    assert_eq!(outcome("a.csv", "\"Best\" of\n1;2\nx;-\n", &replacing), "name=x");
}

fn source(name: &str, text: &str) -> Source {
    Source::read(Path::new(name), Vec::<u8>::from(text).into(), &Reading::default()).unwrap()
}

#[test]
fn the_format_follows_from_name_and_content() {
    let cases = [
        ("a.TSV", "x", Format::Csv),
        ("a.jsonl", "", Format::Ndjson),
        ("a", "\n[{\"a\": 1}]", Format::Json),
        ("a.txt", "; notes\n{:a 1}", Format::Edn),
        ("a.txt", "[{:a 1}]", Format::Edn),
        ("a.txt", "#:a{:b 1}", Format::Edn),
        ("a.dat", "name;age", Format::Csv),
    ];
    for (name, text, format) in cases {
        assert_eq!(format_of(Path::new(name), text), format, "{name} {text}");
    }
}

#[test]
fn maps_are_records_however_they_are_laid_out() {
    let cases = [
        ("a.edn", "{:a 1}\n{:a 2}\n", 2),
        ("a.edn", "[{:a 1}\n {:a 2}]", 2),
        ("a.edn", "{:a\n 1}\n#_{:a 3}\n{:a \"}\"}", 3),
        ("a.json", "[{\"a\": 1},\n {\"a\": \"]}\\\"\"}\n]\n", 2),
        ("a.json", "{\"a\": 1}\n{\"a\": 2}", 2),
        ("a.json", "{\n\"a\": 1}\n{\n\"a\": 2}", 2),
        ("a.json", "[]", 0),
        ("a.jsonl", "[{\"a\": 1}, {\"a\": 2}]", 2),
        ("a.json", "```json\n[{\"a\": 1}]\n```\n", 1),
    ];
    for (name, text, count) in cases {
        assert_eq!(source(name, text).len(), count, "{text}");
    }
}

#[test]
fn a_record_knows_its_line() {
    let table = source("a.csv", "Report\r\n\r\nname,note\r\nAnn,\"two\r\nlines\"\r\n\r\nBob,x\r\n");
    assert_eq!((table.len(), table.line(0), table.line(1), table.above()), (2, 4, 7, 2));
    assert_eq!(table.piece(0), "Ann,\"two\r\nlines\"");
    assert_eq!(table.header(), Some("name,note"));
    let maps = source("a.edn", "[{:a 1} {:ü 1\n :b 2}]");
    assert_eq!((maps.place(1, 0), maps.place(1, 5), maps.place(1, 8)), ((1, 9), (1, 13), (2, 2)));
}
