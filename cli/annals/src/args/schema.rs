//! The arguments of `annals schema`.

use std::path::PathBuf;

use annals_edn::{Keyword, is_name};
use annals_operations::options::Language;
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub enum SchemaCommand {
    /// Print the attributes, enums, entity specs and stored functions of a database as EDN
    Dump {
        /// The database
        database: String,
    },
    /// Show how a database differs from a schema file; the exit code is 1 if it does
    Diff(SchemaArguments),
    /// Change the schema of a database to that of a file
    ///
    /// Shows the plan and asks for confirmation. Nothing is dropped. To resume after an interruption, run the same
    /// command again.
    Apply {
        #[command(flatten)]
        schema: SchemaArguments,
        /// Apply the plan without asking
        #[arg(long, short)]
        yes: bool,
    },
    /// Print the types of entities and transactions, for a type checker or a compiler
    Types {
        /// The database
        #[arg(required_unless_present = "file")]
        database: Option<String>,
        /// Read this schema file instead of a database
        #[arg(long, conflicts_with = "database")]
        file: Option<PathBuf>,
        /// The language of the module
        #[arg(long, value_enum)]
        language: Language,
        /// The package of Go or Java code [default: 'schema' in Go, and none in Java]
        #[arg(long, value_name = "NAME")]
        package: Option<String>,
    },
}

#[derive(Args)]
pub struct SchemaArguments {
    /// The database, or with --prefix the beginning of the names of several
    pub database: String,
    /// The schema file, as 'annals schema dump' prints it; '-' is standard input
    pub file: PathBuf,
    /// Use all databases whose names start with DATABASE
    #[arg(long)]
    pub prefix: bool,
    /// Give this former name to another entity, although clients may still use it; may be repeated
    #[arg(long = "reuse-name", value_name = "IDENT", value_parser = ident)]
    pub reusable: Vec<Keyword>,
    /// Allow :db/noHistory on existing attributes, which discards their history
    #[arg(long)]
    pub drop_history: bool,
}

fn ident(text: &str) -> Result<Keyword, String> {
    let name = text.strip_prefix(':').unwrap_or(text);
    is_name(name).then(|| Keyword::new(name)).ok_or_else(|| "expected a name such as :person/age".to_owned())
}
