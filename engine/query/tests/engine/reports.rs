//! Shapes of analytical queries.
