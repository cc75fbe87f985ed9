//! Compares the calendar functions with PostgreSQL, around changes of daylight saving time.

use annals_suite::harness::{Folder, ok};

use crate::sql_imports::source::Postgres;

/// Each with a day on which its offset changed: by an hour, at midnight, by half an hour, and by a whole day.
const CHANGES: [(&str, &str); 8] = [
    ("Europe/Berlin", "2024-03-31"),
    ("Europe/Berlin", "2024-10-27"),
    ("America/New_York", "2020-11-01"),
    ("America/Sao_Paulo", "2017-10-15"),
    ("America/Havana", "2015-11-01"),
    ("Australia/Lord_Howe", "2023-10-01"),
    ("Asia/Kathmandu", "1986-01-01"),
    ("Pacific/Apia", "2011-12-30"),
];

/// Each call, and the same in SQL.
fn calls() -> Vec<(String, String)> {
    let millis = |time: String| format!("extract(epoch FROM {time}) * 1000");
    let mut calls = Vec::new();
    for unit in ["minute", "hour", "day", "week", "month", "quarter", "year"] {
        calls.push((format!("date-trunc :{unit} ?t"), millis(format!("date_trunc('{unit}', t)"))));
        calls.push((format!("date-part :{unit} ?t"), format!("extract({unit} FROM t)")));
    }
    for (field, name) in [("day-of-week", "isodow"), ("day-of-year", "doy"), ("week-year", "isoyear")] {
        calls.push((format!("date-part :{field} ?t"), format!("extract({name} FROM t)")));
    }
    for (n, unit) in
        [(5, "hour"), (1, "day"), (-1, "day"), (1, "week"), (1, "month"), (-13, "month"), (1, "year")]
    {
        calls.push((format!("date-add ?t {n} :{unit}"), millis(format!("t + interval '{n} {unit}'"))));
    }
    calls
}

#[test]
fn calendar_functions_have_the_results_of_postgresql() {
    let Some(server) = Postgres::start() else { return };
    let (sql, folder, calls) = (server.database("calendar"), Folder::serving(&["--memory"]), calls());
    ok(&folder.output(&["db", "create", "calendar"]));
    let columns = String::from_iter(calls.iter().map(|(_, sql)| format!(", ({sql})::bigint")));
    for (zone, day) in CHANGES {
        let expected = sql.strings(&format!(
            "SET timezone = '{zone}';
             SELECT concat_ws(',', (extract(epoch FROM t) * 1000)::bigint {columns})
             FROM generate_series(-72, 72) i, LATERAL (SELECT timestamptz '{day} 00:00Z' + i * interval '40 min') s (t) ORDER BY i;"
        ));
        let (mut find, mut clauses) = (String::new(), String::new());
        for (at, (call, _)) in calls.iter().enumerate() {
            let number = if call.starts_with("date-part") { "identity" } else { "inst-ms" };
            clauses += &format!("[({call} ?zone) ?r{at}] [({number} ?r{at}) ?n{at}]");
            find += &format!(" ?n{at}");
        }
        let query = format!(
            "[:find ?ms {find} :in $ ?zone [?ms ...] :where [(java.util.Date. ?ms) ?t] {clauses} :order-by ?ms]"
        );
        let instants = Vec::from_iter(expected.iter().filter_map(|row| row.split(',').next())).join(" ");
        let (zone, instants) = (format!("{zone:?}"), format!("[{instants}]"));
        let found = ok(&folder
            .output(&["query", "calendar", &query, "--arg", &zone, "--arg", &instants, "--format", "csv"]));
        assert_eq!(found.lines().count(), 146, "{found}");
        for (found, expected) in found.lines().skip(1).zip(&expected) {
            assert_eq!(found, expected, "{zone}");
        }
    }
}
