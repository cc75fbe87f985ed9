//! Rewrites of the logical form: derived bounds and constants.
