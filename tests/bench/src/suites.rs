//! The suites that need only the engine.

mod analytics;
mod application;
mod export;
mod growth;
mod history;
mod policies;
mod queries;
mod reads;
mod writes;

pub use analytics::analytics;
pub use application::application;
pub use export::export;
pub use growth::growth;
pub use history::history;
pub use policies::policies;
pub use queries::{debian, mbrainz, people, rules};
pub use reads::reads;
pub use writes::writes;
