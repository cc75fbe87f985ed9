//! Tests with workbooks that are assembled from their parts.

use std::io::Write;
use std::path::Path;

use annals_seeds::seeds;

use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::*;
use crate::{Choices, Datum, Plan, Schema, Source, Type, precision};

const STYLES: &str = "<styleSheet><numFmts><numFmt numFmtId='170' formatCode='00000'/>\
     <numFmt numFmtId='171' formatCode='[h]:mm:ss'/><numFmt numFmtId='172' formatCode='00000\\-0000'/></numFmts><cellXfs><xf numFmtId='0'/><xf numFmtId='14'/>\
     <xf numFmtId='22'/><xf numFmtId='21'/><xf numFmtId='170'/><xf numFmtId='171'/><xf numFmtId='172'/></cellXfs></styleSheet>";

fn packed(parts: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in parts {
        archive.start_file(*name, SimpleFileOptions::default()).unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

/// A workbook with these sheets: name, state, and rows as they stand in the file.
fn workbook(sheets: &[(&str, &str, &str)]) -> Vec<u8> {
    let (mut listed, mut relations, mut parts) = (String::new(), String::new(), Vec::new());
    for (at, (name, state, rows)) in sheets.iter().enumerate() {
        let path = format!("worksheets/sheet{at}.xml");
        listed.push_str(&format!("<sheet name='{name}' sheetId='{at}' state='{state}' r:id='r{at}'/>"));
        relations.push_str(&format!("<Relationship Id='r{at}' Type='x/worksheet' Target='{path}'/>"));
        let (rows, merges) = rows.split_at(rows.find("<mergeCells>").unwrap_or(rows.len()));
        let sheet = format!("<worksheet><sheetData>{rows}</sheetData>{merges}</worksheet>");
        parts.push((format!("xl/{path}"), sheet));
    }
    parts.extend(
        [
            (
                "_rels/.rels",
                "<Relationships><Relationship Id='a' Type='x/relationships/officeDocument' \
                         Target='xl/workbook.xml'/></Relationships>"
                    .to_owned(),
            ),
            ("xl/workbook.xml", format!("<workbook xmlns:r='r'><sheets>{listed}</sheets></workbook>")),
            ("xl/_rels/workbook.xml.rels", format!("<Relationships>{relations}</Relationships>")),
            ("xl/styles.xml", STYLES.to_owned()),
        ]
        .map(|(name, text)| (name.to_owned(), text)),
    );
    packed(&parts.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect::<Vec<_>>())
}

fn text(at: &str, text: &str) -> String {
    format!("<c r='{at}' t='inlineStr'><is><t>{text}</t></is></c>")
}

fn number(at: &str, style: u32, number: &str) -> String {
    format!("<c r='{at}' s='{style}'><v>{number}</v></c>")
}

/// With a title, an empty row, and a value of each kind.
fn people() -> Vec<u8> {
    let names = ["name", "born", "seen", "wakes", "zip", "worked", "height", "member", "rank"];
    let letters = ('B'..='J').zip(names);
    let names: String = letters.map(|(column, name)| text(&format!("{column}3"), name)).collect();
    let ann = [
        text("B5", "Ann &quot;A&quot;, née\nB"),
        number("C5", 1, "33238"),
        number("D5", 2, "46009.586805555555"),
        number("E5", 3, "0.29166666666666669"),
        number("F5", 4, "1067"),
        number("G5", 5, "1.1041666666666667"),
        number("H5", 0, "1.234"),
        "<c r='I5' t='b'><v>1</v></c>".to_owned(),
        "<c r='J5'><f>1+1</f><v>2</v></c>".to_owned(),
    ];
    let rows = format!(
        "<row r='1'>{}</row><row r='3'>{names}</row><row r='5'>{}</row><row r='6'>{}{}</row>",
        text("A1", "People of 2026"),
        ann.concat(),
        text("B6", "Bob"),
        "<c r='J6' t='e'><v>#N/A</v></c>",
    );
    workbook(&[("Old", "hidden", ""), ("People", "visible", &rows), ("Notes", "visible", &text("A1", "x"))])
}

#[test]
fn a_sheet_is_the_table_that_it_shows() {
    let sheet = read(&people(), &Reading::default()).unwrap().unwrap();
    let lines = [
        "People of 2026",
        "",
        ",name,born,seen,wakes,zip,worked,height,member,rank",
        "",
        ",\"Ann \"\"A\"\", née\nB\",1990-12-31,2025-12-18T14:05:00,07:00:00,01067,26:30:00,1.2340,true,2",
        ",Bob,,,,,,,,#N/A",
    ];
    assert_eq!(sheet.text.replace('"', ""), lines.join("\n").replace('"', ""));
    assert_eq!((sheet.name.as_str(), sheet.others), ("People", vec!["Old".to_owned(), "Notes".to_owned()]));
}

#[test]
fn rows_keep_their_numbers_and_types() {
    let nulls = vec!["#N/A".to_owned()];
    let reading = Reading { nulls, ..Reading::default() };
    let source = Source::read(Path::new("people.xlsx"), people().into(), &reading).unwrap();
    assert_eq!((source.line(0), source.line(1), source.above()), (5, 6, 2));
    let plan = Plan::make(&source, "people", &Schema::default(), &Choices::default()).unwrap();
    let mut records = source.records();
    let mut entity = |at| plan.entity(&records.read(at).unwrap().unwrap()).unwrap().unwrap().to_string();
    assert_eq!(
        entity(0),
        "{:people/name \"Ann \\\"A\\\", née\\nB\" :people/born #inst \"1990-12-31T00:00:00.000-00:00\" \
         :people/seen #inst \"2025-12-18T14:05:00.000-00:00\" :people/wakes \"07:00:00\" :people/zip \"01067\" \
         :people/worked \"26:30:00\" :people/height 1.234 :people/member true :people/rank 2}"
    );
    assert_eq!(entity(1), "{:people/name \"Bob\"}");
}

#[test]
fn numbers_and_texts_with_a_decimal_comma_stand_side_by_side() {
    let rows = format!(
        "<row r='1'>{}{}</row><row r='2'>{}{}</row><row r='3'>{}{}</row>",
        text("A1", "height"),
        text("B1", "price"),
        number("A2", 0, "1.234"),
        text("B2", "1.234"),
        number("A3", 0, "2.125"),
        text("B3", "0,5"),
    );
    let bytes = workbook(&[("S", "visible", &rows)]);
    for decimal in [None, Some(Decimal::Comma)] {
        let reading = Reading { decimal, ..Reading::default() };
        let choices = Choices { decimal, types: vec![("price".into(), Type::Double)], ..Choices::default() };
        let source = Source::read(Path::new("s.xlsx"), bytes.clone().into(), &reading).unwrap();
        let plan = Plan::make(&source, "s", &Schema::default(), &choices).unwrap();
        let record = source.records().read(0).unwrap().unwrap();
        let entity = plan.entity(&record).unwrap().unwrap().to_string();
        assert_eq!(entity, "{:s/height 1.234 :s/price 1234.0}");
    }
}

#[test]
fn a_sheet_is_found_by_its_name() {
    let named = |name: &str| read(&people(), &Reading { sheet: Some(name.into()), ..Reading::default() });
    assert_eq!(named("notes ").unwrap().unwrap().text, "\"x\"");
    let error = named("Costs").unwrap_err();
    assert_eq!(error.hint_text(), Some("its sheets are Old, People, Notes"));
}

#[test]
fn open_document_is_read_too() {
    let content = "<office:document-content><office:body><office:spreadsheet><table:table table:name='T'>\
         <table:table-row><table:table-cell office:value-type='string'><text:p>day</text:p></table:table-cell>\
         <table:table-cell office:value-type='string'><text:p>price</text:p></table:table-cell></table:table-row>\
         <table:table-row><table:table-cell office:value-type='date' office:date-value='2026-12-18'/>\
         <table:table-cell office:value-type='float' office:value='12.5'/></table:table-row>\
         </table:table></office:spreadsheet></office:body></office:document-content>";
    let bytes = packed(&[
        ("mimetype", "application/vnd.oasis.opendocument.spreadsheet"),
        ("META-INF/manifest.xml", "<manifest:manifest/>"),
        ("content.xml", content),
    ]);
    assert_eq!(
        read(&bytes, &Reading::default()).unwrap().unwrap().text,
        "\"day\",\"price\"\n2026-12-18,12.5"
    );
}

#[test]
fn what_is_no_sound_workbook_is_told() {
    let bytes = people();
    let refusal = |bytes: &[u8]| read(bytes, &Reading::default()).unwrap_err().message().to_owned();
    assert!(refusal(&bytes[..bytes.len() / 2]).starts_with("the workbook is corrupt"));
    let disordered = format!("<row r='1'>{}{}</row>", text("B1", "b"), text("A1", "a"));
    assert!(refusal(&workbook(&[("S", "visible", &disordered)])).contains("not in order"));
    assert!(read(&packed(&[("a.txt", "x")]), &Reading::default()).unwrap().is_none());
    assert!(read(b"name,age", &Reading::default()).unwrap().is_none());
}

/// Cells far to the right in a million rows are a small file, and a table of many gigabytes.
#[test]
fn a_small_file_does_not_become_a_huge_table() {
    let mut table = Table { limit: 1 << 20, ..Table::new(Notation::default(), &[]) };
    let refused =
        (0..1000).find_map(|row| table.put((row, 16_383), &Data::Int(1), &CellFormat::General).err());
    assert_eq!((refused.unwrap().code(), table.rows.len()), (Code::MessageTooLarge, 64));
}

/// The entities of a sheet whose only column `a` has these cells, or the message of the error.
fn column(cells: &[String], choices: &Choices) -> String {
    let rows = format!("{}{}", text("A1", "a"), cells.concat());
    let source =
        Source::read(Path::new("s.xlsx"), workbook(&[("S", "visible", &rows)]).into(), &Reading::default());
    let source = source.unwrap();
    let plan = Plan::make(&source, "s", &Schema::default(), choices);
    let plan = match plan.and_then(|plan| precision::check(&source, &plan, choices).map(|()| plan)) {
        Ok(plan) => plan,
        Err(error) => return error.message().to_owned(),
    };
    let mut records = source.records();
    let entity = |at| plan.entity(&records.read(at).unwrap().unwrap()).unwrap().unwrap().to_string();
    (0..source.len())
        .map(entity)
        .collect::<String>()
        .replace("{:s/a ", "")
        .replace('}', " ")
        .trim()
        .to_owned()
}

#[test]
fn cells_keep_their_types_and_digits() {
    let cases = [
        (vec![text("A2", "1.10"), text("A3", "1.1")], "\"1.10\" \"1.1\""),
        (vec![text("A2", "2026-01-02")], "\"2026-01-02\""),
        (vec![text("A2", "n/a"), number("A3", 0, "1.234")], "\"n/a\" \"1.234\""),
        (vec![number("A2", 6, "21081234")], "\"02108-1234\""),
        (vec![number("A2", 0, "9007199254740991")], "9007199254740991"),
        (vec![number("A2", 1, "-11741")], "#inst \"1867-11-07T00:00:00.000-00:00\""),
        (vec![number("A2", 1, "59")], "#inst \"1900-02-28T00:00:00.000-00:00\""),
        (vec![number("A2", 2, "-0.25")], "#inst \"1899-12-29T18:00:00.000-00:00\""),
    ];
    for (cells, expected) in cases {
        assert_eq!(column(&cells, &Choices::default()), expected);
    }
    let first_day =
        Data::DateTime(calamine::ExcelDateTime::new(0.0, calamine::ExcelDateTimeType::DateTime, true));
    let notation = Notation { is_1904: true, ..Notation::default() };
    assert_eq!(notation.write(&first_day, &CellFormat::Date).unwrap(), "1904-01-01");
}

#[test]
fn long_identifiers_in_numeric_cells_are_not_merged() {
    let is_rejected =
        |value: &str, choices: &Choices| column(&[number("A2", 0, value)], choices).contains("row 2");
    let double = Choices { types: vec![("a".into(), Type::Double)], ..Choices::default() };
    assert!(is_rejected("1234567890123456789", &Choices::default()));
    assert!(is_rejected("1234567890123456789", &Choices { key: Some("a".into()), ..double.clone() }));
    assert!(!is_rejected("1234567890123456789", &double) && !is_rejected("6.02e23", &Choices::default()));
}

#[test]
fn every_cell_of_a_generated_sheet_is_read_or_listed() {
    for seed in seeds(0..60) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut xml = [text("A1", "group"), text("B1", "no"), text("C1", "value")].concat();
        let (mut merges, mut expected, mut group_end, mut group, mut formulas) =
            (String::new(), vec![], 0, 0, 0);
        for row in (2..30).filter(|row| row % 7 != seed % 7) {
            if row > group_end {
                (group, group_end) = (row, row + rng.u64(..4));
                merges += &format!("<mergeCell ref='A{row}:A{group_end}'/>");
                xml += &text(&format!("A{row}"), &format!("g{row}"));
            }
            let (at, n) = (format!("C{row}"), rng.i64(-(1 << 52)..1 << 52));
            let fraction = (n % 1000) as f64 + 0.125;
            let (cell, value) = match rng.u8(..4) {
                0 => (text(&at, &format!("{n},&quot;\n;")), Some(Datum::Text(format!("{n},\"\n;")))),
                1 => (number(&at, 0, &n.to_string()), Some(Datum::Long(n))),
                2 => (number(&at, 0, &fraction.to_string()), Some(Datum::Double(fraction, None))),
                _ => (format!("<c r='{at}'><f>1+1</f></c>"), None),
            };
            formulas += usize::from(value.is_none());
            xml += &(number(&format!("B{row}"), 0, &row.to_string()) + &cell);
            let values = [Datum::Text(format!("g{group}")), Datum::Long(row as i64)].into_iter().chain(value);
            expected.push((row as usize, values.collect::<Vec<_>>()));
        }
        let bytes = workbook(&[("S", "visible", &format!("{xml}<mergeCells>{merges}</mergeCells>"))]);
        let reading = Reading { decimal: (seed % 2 == 0).then_some(Decimal::Comma), ..Reading::default() };
        let source = Source::read(Path::new("s.xlsx"), bytes.into(), &reading).unwrap();
        let mut records = source.records();
        let row =
            |at| (source.line(at), records.read(at).unwrap().unwrap().into_iter().map(|(_, v)| v).collect());
        assert_eq!((0..source.len()).map(row).collect::<Vec<(usize, Vec<Datum>)>>(), expected, "seed {seed}");
        let listed =
            source.notes().iter().any(|note| note.starts_with(&format!("skipped {formulas} formula")));
        assert_eq!((listed, source.has_missing_results()), (formulas > 0, formulas > 0), "seed {seed}");
    }
}

#[test]
fn a_merged_header_leaves_a_column_unnamed() {
    let cells = [("A1", "name"), ("C1", "city"), ("A2", "Ann"), ("B2", "Lee"), ("C2", "Oslo")];
    let xml = cells.map(|(at, value)| text(at, value)).concat()
        + "<mergeCells><mergeCell ref='A1:B1'/></mergeCells>";
    let source =
        Source::read(Path::new("s.xlsx"), workbook(&[("S", "visible", &xml)]).into(), &Reading::default())
            .unwrap();
    assert_eq!((source.columns().collect::<Vec<_>>(), source.len()), (vec!["name", "", "city"], 1));
}

#[test]
fn merged_cells_of_open_document_cover_their_rows() {
    let cell = |text: &str, attributes: &str| {
        format!(
            "<table:table-cell office:value-type='string' {attributes}><text:p>{text}</text:p></table:table-cell>"
        )
    };
    let content = format!(
        "<office:document-content><table:table table:name='T'><table:table-row table:number-rows-repeated='2'>\
         <table:table-cell/></table:table-row><table:table-row>{}{}</table:table-row>\
         <table:table-row><table:covered-table-cell/>{}</table:table-row></table:table></office:document-content>",
        cell("North", "table:number-rows-spanned='2'"),
        cell("Oslo", ""),
        cell("Kiel", ""),
    );
    let bytes = packed(&[
        ("mimetype", "application/vnd.oasis.opendocument.spreadsheet"),
        ("META-INF/manifest.xml", "<manifest:manifest/>"),
        ("content.xml", &content),
    ]);
    let sheet = read(&bytes, &Reading::default()).unwrap().unwrap();
    assert_eq!(sheet.text.replace('"', ""), "\n\nNorth,Oslo\nNorth,Kiel");
    assert!(sheet.notes[0].ends_with("(first: A4)"), "{:?}", sheet.notes);
}
