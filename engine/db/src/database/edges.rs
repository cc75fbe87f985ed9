//! Tests for individual edges of a reference attribute.
