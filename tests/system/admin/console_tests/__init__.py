"""The tests that admin/console.py runs."""
