//! The columns of a partitioned table, which Spark, DuckDB and PyArrow store only in the names of its directories, as in
//! `orders/country=DE/part-0.parquet`.

use std::path::Path;

use percent_encoding::percent_decode_str;

use crate::import::input::is_stream;

/// The value that stands for null.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";

/// The names and values of the `NAME=VALUE` directories directly above `path`, from the innermost.
pub fn of(path: &Path) -> Vec<(String, Option<String>)> {
    let Some(path) = std::path::absolute(path).ok().filter(|_| !is_stream(path)) else { return Vec::new() };
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let column = |directory: &Path| {
        let (name, value) =
            directory.file_name()?.to_str()?.split_once('=').filter(|(name, _)| !name.is_empty())?;
        Some((decoded(name), (value != NULL).then(|| decoded(value))))
    };
    path.ancestors().skip(1).map_while(column).collect()
}
