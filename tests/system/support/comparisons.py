"""Compares what a test has found with what it expects."""
import itertools


def assert_equal(title, found, expected):
    assert found == expected, "%s: expected %r, got %r" % (title, expected, found)


def count_differences(zkd, apache, verbose=False):
    """Compares what zkd and Apache ZooKeeper have done, two lists of texts; returns how many differ. Prints those, and with `verbose` also what is equal."""
    differences = 0
    for ours, expected in itertools.zip_longest(zkd, apache, fillvalue="(nothing)"):
        if ours != expected:
            differences += 1
            print("zkd     %s\nApache  %s" % (ours, expected))
        elif verbose:
            print("both    %s" % ours)
    return differences
