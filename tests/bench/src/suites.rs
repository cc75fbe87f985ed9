//! The suites that need only the engine.

mod analytics;
mod application;
mod export;
mod history;
mod policies;
mod queries;
mod writes;

pub use analytics::analytics;
pub use application::application;
pub use export::export;
pub use history::history;
pub use policies::policies;
pub use queries::{debian, mbrainz, people, rules};
pub use writes::writes;
