//! Queries with a limit: first pages and keyset pages.
