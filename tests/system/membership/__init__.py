"""Tests of membership changes, observers and the oracle."""
