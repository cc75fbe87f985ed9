"""The soak test. See docs/faults.md."""
