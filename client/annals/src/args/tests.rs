//! Checks the layout of the help of every command.

use clap::CommandFactory;

use super::Arguments;

const WIDTH: usize = 80;

/// The root command and all its subcommands, as they are on a terminal of [`WIDTH`] columns.
fn commands() -> Vec<clap::Command> {
    let mut root = Arguments::command().term_width(WIDTH).disable_help_subcommand(true);
    root.build();
    let (mut pending, mut all) = (vec![root], Vec::new());
    while let Some(command) = pending.pop() {
        pending.extend(command.get_subcommands().cloned());
        all.push(command);
    }
    all
}

#[test]
fn every_command_has_a_short_summary() {
    for command in commands() {
        let summary = command.get_about().map(ToString::to_string).unwrap_or_default();
        assert!((1..=90).contains(&summary.chars().count()), "{}: {summary:?}", command.get_name());
    }
}

#[test]
fn help_wraps_without_splitting_examples() {
    let mut examples = 0;
    for mut command in commands() {
        let help = command.render_long_help().to_string();
        // clap does not wrap usage lines.
        for line in help.lines().filter(|line| !line.contains("[OPTIONS]")) {
            assert!(line.chars().count() <= WIDTH, "{}: {line}", command.get_name());
            if line.contains("Example:") {
                assert!(line.ends_with('\''), "{}: {line}", command.get_name());
                examples += 1;
            }
        }
    }
    assert!(examples > 0);
}
