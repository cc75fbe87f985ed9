//! Background maintenance of the structures that reads use.
