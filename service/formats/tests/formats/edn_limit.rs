//! EDN has the same limit on values as the other formats.

use annals_edn::Code;
use annals_formats::{VALUES_LIMIT, edn};

#[test]
fn values_are_counted_outside_of_strings_and_comments() {
    let text = |head: &str, zeros: usize| format!("[{head} {}]", "0 ".repeat(zeros));
    // With the outer vector, these are 8 values. None of their quotes or semicolons hides what follows.
    let head = "\\\" \\; \"a b;\\\" [\\\\\" ; \" x y\n [](:a/b)\\space";
    let read = edn::read(&text(head, VALUES_LIMIT - 8)).unwrap();
    assert_eq!(read.as_vector().unwrap().len(), VALUES_LIMIT - 2);
    assert_eq!(edn::read(&text(head, VALUES_LIMIT - 7)).unwrap_err().code(), Code::MessageTooLarge);
}
