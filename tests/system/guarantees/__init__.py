"""Checks of docs/application-guide/guarantees.md on real servers."""
