"""Checks of docs/guarantees.md on real servers."""
