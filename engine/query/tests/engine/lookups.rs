//! Lookups of few and of many keys, in segments and novelty.
