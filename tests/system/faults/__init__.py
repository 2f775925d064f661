"""Tests of behaviour under faults and overload."""
