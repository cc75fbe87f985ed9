//! Formats the plan of an import, which is shown before anything is written.

use annals_edn::counted;
use annals_files::Plan;
use annals_files::plan::Described;
use annals_files::schema::Unique;
use comfy_table::Table;
use comfy_table::presets::NOTHING;

use super::effect::Effect;
use super::file::ImportFile;
use super::survey::Survey;

/// The maximum number of other sheets that are listed.
const SHEETS: usize = 5;

/// One line about the file, then one line per column.
pub fn describe(file: &ImportFile, plan: &Plan) -> String {
    let mut text = format!("{}: {}", file.path.display(), counted(plan.records, "record"));
    match file.source.separator().filter(|_| file.source.sheet().is_none()) {
        Some('\t') => text.push_str(" separated by tabs"),
        Some(separator) => text.push_str(&format!(" separated by '{separator}'")),
        None => {}
    }
    match file.source.sheet() {
        Some((name, others)) => text.push_str(&sheet(name, others)),
        None => text.push_str(&format!(", {}", file.source.encoding)),
    }
    if file.source.is_export() {
        text.push_str("; it is read as an export");
    }
    if file.source.above() > 0 {
        text.push_str(&format!("; skipping {} above the column names", counted(file.source.above(), "line")));
    }
    let own = plan.declared.len() - plan.columns.iter().filter(|column| column.is_new).count();
    if own > 0 {
        text.push_str(&format!("; it declares {}", counted(own, "new attribute")));
    }
    if let Some(namespace) = &plan.adopted {
        text.push_str(&format!(
            "; the columns match attributes of :{namespace}/…, --namespace selects another namespace"
        ));
    }
    if plan.columns.is_empty() {
        return text;
    }
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(["column", "attribute", "type", ""]);
    for column in &plan.columns {
        table.add_row(row(plan, column));
    }
    let key = match plan.composite_key() {
        Some(ident) => format!("\nthe composite {ident} identifies the entities"),
        None if plan.has_key() => String::new(),
        None => "\neach record is a new entity; use --key COLUMN to identify entities by a column".to_owned(),
    };
    let zone = (!plan.local_times.is_empty()).then(|| {
        format!("\n{}", plan.zone.assumption(&Vec::from_iter(plan.local_times.iter().map(|it| shown(it)))))
    });
    format!("{text}\n{table}{}{key}", zone.unwrap_or_default())
}

/// What was detected, skipped or left as it is when the file was read, one line each.
pub fn notes(file: &ImportFile) -> impl Iterator<Item = String> {
    let source = &file.source;
    let encoding = source.encoding_guessed.then(|| {
        // A wrong guess is obvious only in the text itself.
        let records = (0..file.len()).map(|at| source.piece(at));
        let mut words =
            records.flat_map(|record| record.split(|c: char| c.is_ascii() && !c.is_alphanumeric()));
        let sample = words.find(|word| !word.is_ascii()).map(|word| String::from_iter(word.chars().take(20)));
        let sample = sample.map(|word| format!(", in which the file has {word:?}")).unwrap_or_default();
        format!("detected the encoding {}{sample}; if that is wrong, use --encoding", source.encoding)
    });
    let mut guarded = source.kept_guards();
    let guards = guarded.next().map(|first| {
        format!(
            "found {} with a cell in quotation marks, as Annals writes \"=1+1\" (first: line {}); the marks are \
             kept, --remove-guards removes them",
            counted(1 + guarded.count(), "row"),
            source.line(first)
        )
    });
    let notes =
        encoding.into_iter().chain(file.unpacked.1.iter().chain(source.notes()).cloned()).chain(guards);
    notes.map(|text| format!("{}: {text}", file.path.display()))
}

/// One line each for the records that update existing entities, that repeat a key, and that contradict each other.
pub fn effects(file: &ImportFile, survey: &Survey) -> impl Iterator<Item = String> {
    let effects = [
        (Effect::Updates, "will update existing entities"),
        (Effect::Merges, "will be merged into an earlier record with the same key"),
    ];
    let conflicts = file.conflicts.keys().min().map(|first| (*first, file.conflicts.len()));
    let conflicts = (conflicts, "will be rejected for contradicting another with the same key");
    let all = effects.into_iter().map(|(effect, what)| (survey.count(effect), what)).chain([conflicts]);
    all.filter_map(|(found, what)| {
        let (first, count) = found?;
        Some(format!(
            "{}: {} {what} (first: line {})",
            file.path.display(),
            counted(count, "record"),
            file.source.line(first)
        ))
    })
}

/// The action that needs confirmation, if the plan declares attributes or has inferred its namespace.
pub fn question(plan: &Plan) -> Option<String> {
    if plan.declared.is_empty() && plan.adopted.is_none() {
        return None;
    }
    let mut what = match plan.declared.len() {
        0 => String::new(),
        count => format!("declare {} and ", counted(count, "attribute")),
    };
    what.push_str(&format!("import {}", counted(plan.records, "record")));
    if let Some(guessed) = &plan.adopted {
        what.push_str(&format!(" as :{guessed}/…, a namespace inferred from the columns"));
    }
    Some(what)
}

/// Names the selected sheet and the other sheets.
fn sheet(name: &str, others: &[String]) -> String {
    let quoted = |name: &String| format!("'{}'", shown(name));
    let mut text = format!(" in the sheet '{}'", shown(name));
    if !others.is_empty() {
        let listed: Vec<String> = others.iter().take(SHEETS).map(quoted).collect();
        let more = if others.len() > SHEETS { ", …" } else { "" };
        text.push_str(&format!("; --sheet selects another: {}{more}", listed.join(", ")));
    }
    text
}

fn row(plan: &Plan, column: &Described) -> [String; 4] {
    let Some(attribute) = &column.attribute else {
        return [
            shown(&column.column),
            String::new(),
            String::new(),
            column.note.clone().unwrap_or_default(),
        ];
    };
    let mut value_type = attribute.value_type.to_string();
    if attribute.many {
        value_type.push_str(", many");
    }
    if attribute.unique == Some(Unique::Identity) {
        value_type.push_str(", identity");
    }
    let news = if column.is_new { "new" } else { "" };
    let note = match column.note.as_deref().unwrap_or_default() {
        "" => news.to_owned(),
        note if news.is_empty() => note.to_owned(),
        note => format!("{news}: {note}"),
    };
    [shown(&column.column), plan.current_ident(&attribute.ident).to_string(), value_type, note]
}

/// Escapes a name from a file, so that it cannot inject terminal commands.
fn shown(name: &str) -> String {
    name.escape_debug().to_string()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use annals_edn::read_one;
    use annals_files::{Attribute, Choices, Reading, Schema, Source};

    use super::*;

    #[test]
    fn a_question_says_what_is_new_and_what_is_guessed() {
        let schema: Schema = ["name", "age"]
            .map(|name| format!("{{:db/ident :person/{name} :db/valueType :db.type/string}}"))
            .iter()
            .filter_map(|text| Attribute::of(&read_one(text).unwrap()))
            .collect();
        let asked = |name: &str, text: &str| {
            let source =
                Source::read(Path::new("a.csv"), Vec::<u8>::from(text).into(), &Reading::default()).unwrap();
            question(&Plan::make(&source, name, &schema, &Choices::default()).unwrap())
        };
        let guessed = "import 1 record as :person/…, a namespace inferred from the columns";
        assert_eq!(asked("person", "name,age\nAnn,old\n"), None);
        assert_eq!(asked("staff", "name,age\nAnn,old\n").as_deref(), Some(guessed));
        assert_eq!(
            asked("staff", "name,age,city\nAnn,old,Rome\n"),
            Some(format!("declare 1 attribute and {guessed}"))
        );
    }
}
