//! Reads a range in growing pieces, from either end.
