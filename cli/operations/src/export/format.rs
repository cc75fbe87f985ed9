//! Chooses the format of an export, and rejects a file name whose extension indicates another format.

use annals_edn::{Code, Error};

use crate::options::{ExportArguments, ExportFormat};

/// Extensions that do not indicate a format.
const NEUTRAL: [&str; 10] = ["txt", "text", "dat", "data", "out", "dump", "export", "bak", "backup", "tmp"];

/// The format that `--format` or the file name specifies; EDN if neither does.
///
/// # Errors
/// `INVALID_ARGUMENT` if the extension names a different format, or one that exports do not have.
pub fn choose(arguments: &ExportArguments) -> Result<ExportFormat, Error> {
    let extension = arguments.file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let named = match extension.as_str() {
        "csv" => Some(ExportFormat::Csv),
        "tsv" | "tab" => Some(ExportFormat::Tsv),
        "json" => Some(ExportFormat::Json),
        "ndjson" | "jsonl" => Some(ExportFormat::Ndjson),
        "edn" => Some(ExportFormat::Edn),
        "parquet" => Some(ExportFormat::Parquet),
        _ => None,
    };
    // A date or a serial number after the last dot is not an extension.
    let is_stamp = extension.chars().filter(char::is_ascii_digit).count() * 2 > extension.len();
    let is_neutral = extension.is_empty() || is_stamp || NEUTRAL.contains(&extension.as_str());
    let rejected = |problem: String| {
        Error::new(Code::InvalidArgument, format!("{}: {problem}", arguments.file.display()))
    };
    match (named, arguments.format) {
        (Some(named), Some(chosen)) if named != chosen => {
            Err(rejected(format!("the extension .{extension} contradicts --format"))
                .hint("omit --format, or change the file name"))
        }
        // It is a connection string, whose password must not be printed.
        (None, _) if arguments.file.to_string_lossy().to_lowercase().replace(' ', "").contains("password=") => {
            Err(Error::new(Code::InvalidArgument, "an export is written to a file, not to another database"))
        }
        (None, _) if !extension.chars().all(char::is_alphanumeric) && !is_neutral => {
            Err(rejected("the extension is not that of an export format".to_owned())
                .hint("use .csv, .tsv, .json, .ndjson, .edn or .parquet"))
        }
        (None, _) if !is_neutral => Err(rejected(format!("an export cannot be written as .{extension}")).hint(
            "use .csv (which spreadsheets open), .tsv, .json, .ndjson, .edn or .parquet; to compress it or to use \
             any other name, write to standard output: annals export DATABASE --format csv | gzip > FILE.csv.gz",
        )),
        _ if arguments.history && named.or(arguments.format).is_some_and(|it| it != ExportFormat::Edn) => {
            Err(rejected("a history is exported only as EDN".to_owned())
                .hint("use .edn; for a table of all changes, run: annals log DATABASE --format csv"))
        }
        _ => Ok(named.or(arguments.format).unwrap_or(ExportFormat::Edn)),
    }
}
