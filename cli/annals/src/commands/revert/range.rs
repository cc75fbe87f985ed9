//! `annals revert --from`: shows the steps of a range, and commits them after confirmation.

use std::io::Write;
use std::process::ExitCode;

use annals_edn::{Code, Error, counted};
use annals_operations::export::reader::Reader;
use annals_operations::failure::Failure;
use annals_operations::history::hidden::check_visible;
use annals_operations::history::names::Names;
use annals_operations::revert::open_suspensions;
use annals_operations::revert::range::Plan;

use super::{CONFIRM_HINT, unless_closed};
use crate::args::RevertArguments;
use crate::commands::Outcome;
use crate::output::history::{Text, describe};
use crate::output::{confirm, line, stdout};

/// The preview has this many of the newest transactions.
const MAX_SHOWN_STEPS: usize = 20;

pub(super) async fn run(reader: &Reader<'_>, arguments: &RevertArguments) -> Outcome {
    if arguments.to.is_none() && !arguments.dry_run {
        let message = "--from needs --to, because later transactions may be those of other writers";
        let hint =
            "list the transactions with --dry-run or 'annals log', and pass the first t to keep as --to";
        return Err(Error::new(Code::InvalidArgument, message).hint(hint).into());
    }
    let names = Names::read(reader).await?;
    let mut plan = Plan::read(reader, &names, arguments.from, arguments.to).await?;
    check_visible(reader, &[plan.from - 1, plan.to - 1], plan.basis).await?;
    let records = plan.drop_reverted(reader).await?;
    plan.warn_of_later_changes();
    if plan.steps.is_empty() && open_suspensions(reader, plan.from).await?.is_empty() {
        match plan.done.len() {
            0 => line("no transaction in the range changed data; nothing to revert")?,
            done => line(format_args!(
                "nothing left to revert: {} already reverted",
                counted(done, "transaction")
            ))?,
        }
        return Ok(ExitCode::SUCCESS);
    }
    show(&plan, reader, &names).await.map_err(unless_closed)?;
    if arguments.dry_run {
        plan.try_out(reader).await?;
        return Ok(ExitCode::SUCCESS);
    }
    if !arguments.yes {
        confirm(
            &format!("revert {} of {}", counted(plan.steps.len(), "transaction"), reader.database),
            CONFIRM_HINT,
        )?;
    }
    plan.commit(reader, &records).await?;
    line(format_args!("reverted {}", counted(plan.steps.len(), "transaction")))?;
    Ok(ExitCode::SUCCESS)
}

async fn show(plan: &Plan, reader: &Reader<'_>, names: &Names) -> Result<(), Failure> {
    let (shown, others) = plan.steps.split_at(plan.steps.len().min(MAX_SHOWN_STEPS));
    let text = Text::of(reader, names, shown.iter().flat_map(|step| &step.shown)).await?;
    let mut out = stdout();
    for step in shown {
        writeln!(out, "revert of {}", describe(&step.stamp))?;
        text.entities(&mut out, step.shown.iter())?;
        if step.change_count > step.shown.len() {
            writeln!(out, "  and {}", counted(step.change_count - step.shown.len(), "more change"))?;
        }
    }
    if !others.is_empty() {
        writeln!(out, "and {}", counted(others.len(), "earlier transaction"))?;
    }
    let changes = counted(plan.steps.iter().map(|step| step.change_count).sum::<usize>(), "change");
    let done = match plan.done.len() {
        0 => String::new(),
        done => format!(", {done} already reverted"),
    };
    let (first, last, count) = (plan.from, plan.to - 1, counted(plan.steps.len(), "transaction"));
    writeln!(out, "t {first} to {last}: {count} with {changes} to revert{done}; the schema stays")?;
    if plan.may_suspend_constraints() {
        writeln!(out, "the constraints that the range added may be off until the command has finished")?;
    }
    Ok(out.flush()?)
}
