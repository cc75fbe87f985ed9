"""The part of the client conformance suite that all languages share."""
