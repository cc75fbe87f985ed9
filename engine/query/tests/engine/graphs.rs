//! Cyclic patterns, edge tests and range joins.
