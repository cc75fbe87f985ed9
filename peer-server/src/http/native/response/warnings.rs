//! The warnings of a response: their options, their fields in the body, and their header.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_edn::Edn;
use annals_server::front_end::Response;
use annals_wire::v1;
use annals_wire::warning_as_error;
use futures_util::StreamExt;
use http::HeaderName;

use super::format::Syntax;
use super::problem::place;
use super::set_header;
use crate::Result;
use crate::api::read::stream::{Event, Events};
use crate::http::native::request::argument::Argument;
use crate::http::native::request::parameters::Parameters;
use crate::http::native::request::places::Places;

/// The response header with the codes of the warnings, for formats that have no envelope.
const WARNINGS_HEADER: HeaderName = HeaderName::from_static("annals-warnings");

/// Applies the options of a request to its warnings, and collects their codes.
#[derive(Clone, Default)]
pub struct WarningFilter {
    is_strict: bool,
    ignored: Vec<String>,
    codes: Arc<Mutex<Vec<String>>>,
}

impl WarningFilter {
    pub fn of(parameters: &mut Parameters<'_>) -> Result<WarningFilter> {
        Ok(WarningFilter {
            is_strict: parameters.take("strict_warnings", Argument::boolean)?.unwrap_or_default(),
            ignored: parameters.take_list("ignore_warnings", Argument::text)?,
            codes: Arc::default(),
        })
    }

    /// Removes the ignored warnings from `events`. In strict mode, any other becomes an error.
    pub fn filter(&self, events: Events) -> Events {
        let filter = self.clone();
        Box::pin(events.map(move |event| filter.event(event?)))
    }

    fn event(&self, mut event: Event) -> Result<Event> {
        let warnings = match &mut event {
            Event::Header(header) => &mut header.warning_details,
            Event::Chunk(chunk) => &mut chunk.warnings,
            Event::Trailer(_) => return Ok(event),
        };
        self.check(warnings).map(|()| event)
    }

    /// Removes the ignored `warnings`. In strict mode, any other is an error.
    pub fn check(&self, warnings: &mut Vec<v1::WarningDetail>) -> Result<()> {
        warnings.retain(|warning| !self.ignored.contains(&warning.code));
        for warning in warnings {
            if self.is_strict {
                return Err(warning_as_error(warning));
            }
            if !self.codes().contains(&warning.code) {
                self.codes().push(warning.code.clone());
            }
        }
        Ok(())
    }

    /// Adds the header, if there have been any warnings so far.
    pub fn apply(&self, mut response: Response) -> Response {
        if !self.codes().is_empty() {
            set_header(&mut response, WARNINGS_HEADER, self.codes().join(", "));
        }
        response
    }

    fn codes(&self) -> MutexGuard<'_, Vec<String>> {
        self.codes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The field of a body that has `warnings`, unless there are none.
pub fn warnings_field(
    syntax: Syntax,
    places: &Places,
    warnings: &[v1::WarningDetail],
) -> Option<(&'static str, Edn)> {
    let object = |warning: &v1::WarningDetail| {
        let members = [
            ("code", Edn::string(warning.code.as_str())),
            ("message", Edn::string(warning.message.as_str())),
            ("hint", Edn::string(warning.hint.as_str())),
            ("documentation", Edn::string(warning.documentation.as_str())),
        ];
        let place = place(syntax, &places.locate(warning_as_error(warning)));
        syntax.object(members.into_iter().chain(place.map(|place| ("place", place))))
    };
    (!warnings.is_empty()).then(|| ("warning_details", Edn::vector(warnings.iter().map(object).collect())))
}
