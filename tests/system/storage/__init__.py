"""Tests of the data directory, backup and restore."""
