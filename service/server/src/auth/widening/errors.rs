//! The errors for changes of the grants that would give more access than they name.

use annals_edn::{Code, Error};

use super::{Lift, MAX_HINTED_GRANTS, RESTRICTIONS_VERSION};

pub(super) fn lifted(Lift { wider, restricted, copy }: &Lift<'_>, all: &[Lift<'_>]) -> Error {
    let what = match (&restricted.policy, &wider.policy) {
        (Some(_), None) => "the policy",
        (Some(old), Some(new)) if !old.write.is_empty() && new.write.is_empty() => "the write policy",
        _ => "a condition",
    };
    let mut message = match wider.name == restricted.name {
        true => format!("the change would remove {what} of the grant {}", restricted.name),
        false => format!(
            "the grant {} for {} would override {what} of the grant {}",
            wider.name, wider.principal, restricted.name
        ),
    };
    if let Some(copy) = copy {
        message += &format!(" in the copy '{copy}'");
    }
    if all.len() > 1 {
        message += &format!(", and the restrictions of {} more", all.len() - 1);
    }
    let flags: Vec<String> =
        all.iter().take(MAX_HINTED_GRANTS).map(|lift| format!("--lift {}", lift.restricted.name)).collect();
    let hint = format!(
        "give the wider grant the same restrictions or other databases; if the wider access is intended, specify {}",
        flags.join(" ")
    );
    Error::new(Code::AccessWidened, message).hint(hint).with("grant", &restricted.name)
}

pub(super) fn cannot_restrict(principal: &str) -> Error {
    let message = format!(
        "the role in the certificate of {principal} would apply without its policy, because only cluster version \
         {RESTRICTIONS_VERSION} can record that it has had one"
    );
    Error::new(Code::AccessWidened, message)
        .hint("run 'annals cluster finalize' first; to end its access now, run 'annals access cert revoke'")
}
