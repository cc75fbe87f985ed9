//! What `annals dev` prints when it is ready: the addresses, and commands that work when they are pasted.

use std::path::Path;

use annals_operations::shell;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::Ready;
use crate::args::DevArguments;

const SAMPLE_QUERY: &str = "[:find ?title ?year :where [?r :release/title ?title] [?r :release/year ?year]]";

/// The whole announcement.
pub fn banner(arguments: &DevArguments, ready: &Ready) -> String {
    let needs_key = !arguments.auth.is_disabled();
    let kept = match arguments.memory {
        true => "in memory only (--memory)".to_string(),
        false => arguments.data.display().to_string(),
    };
    let url = ready.urls.first().map_or("", String::as_str);
    let console_line = match ready.has_console {
        true => format!("  console   {}\n", console(url, needs_key.then_some(ready.key.as_str()))),
        false => String::new(),
    };
    format!(
        "annals is ready after {:.2} s\n\n  endpoint  {}\n  data      {kept}\n  profile   {}\n  web       {}\n  \
         API page  {url}/v1/docs\n{console_line}\n\
         Try these commands in another terminal, from this directory:\n\n{}  {}\n\n\
         Press Ctrl-C to stop.\n",
        ready.elapsed.as_secs_f64(),
        ready.endpoints.join(", "),
        ready.profile_file.display(),
        ready.urls.join(", "),
        commands(&ready.profile_file, arguments.sample),
        curl(url, needs_key.then_some(ready.key.as_str()), arguments.sample),
    )
}

/// A link that signs in. Browsers send a fragment to no server, and the page removes it from the address.
fn console(url: &str, key: Option<&str>) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b':').remove(b'-').remove(b'_');
    let fragment = key.map(|key| format!("#key={}", utf8_percent_encode(key, ESCAPED)));
    format!("{url}/console/{}", fragment.unwrap_or_default())
}

fn commands(profile: &Path, has_sample: bool) -> String {
    let mut annals = shell::program();
    if profile != Path::new(annals_client::profile::DEFAULT_PROFILE) {
        annals.push_str(&format!(" --profile {}", shell::word(&profile.to_string_lossy())));
    }
    if has_sample {
        format!(
            "  {annals} query sample '{SAMPLE_QUERY}'\n  \
             {annals} pull sample '[* {{:release/artists [:artist/name]}}]' '[:release/code \"BK-117\"]'\n  \
             {annals} log sample\n"
        )
    } else {
        format!(
            "  {annals} db create notes\n  \
             echo '[{{:db/ident :note/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}}] [{{:note/text \"hello\"}}]' | {annals} transact notes\n  \
             {annals} query notes '[:find ?text :where [_ :note/text ?text]]'\n"
        )
    }
}

/// Queries the sample, or lists the databases. It avoids `--json`, which curl has only since version 7.82.
fn curl(url: &str, key: Option<&str>, has_sample: bool) -> String {
    let path = if has_sample { "/v1/databases/sample/query" } else { "/v1/databases" };
    let mut command = format!("curl {}", shell::word(&format!("{url}{path}")));
    if let Some(key) = key {
        command += &format!(" -H {}", shell::word(&format!("Authorization: Bearer {key}")));
    }
    if has_sample {
        command += &format!(" -H 'Content-Type: application/json' -d '{{\"query\": \"{SAMPLE_QUERY}\"}}'");
    }
    command
}
