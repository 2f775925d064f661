"""Tests of real client libraries and applications."""
