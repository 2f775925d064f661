"""Tests of the admin server, metrics and the web console."""
