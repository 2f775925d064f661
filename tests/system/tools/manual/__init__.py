"""The parts of manual_examples.py: `pages` reads the manual, `hosts` provides machines, and `reader` types the examples on them."""
