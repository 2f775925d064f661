"""The command line that most programs in tests/system have."""
import argparse
import sys

from support.ensemble import apache38, zkd


def argument_parser(doc, with_apache=False, with_verbose=False, with_parts=False):
    """A parser with --zkd. `doc`, the program's own documentation, is what --help shows.

    --apache runs the same test on Apache's servers: if that fails, the test is wrong, not zkd.
    """
    parser = argparse.ArgumentParser(description=doc, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", required=True, metavar="PATH", help="the zkd binary to test")
    if with_apache:
        parser.add_argument("--apache", action="store_true",
                            help="run the test on Apache ZooKeeper 3.8 instead, to check the test itself")
    if with_verbose:
        parser.add_argument("--verbose", action="store_true", help="also print what was compared where both agree")
    if with_parts:
        parser.add_argument("--only", metavar="PART", help="run only this part of the test")
    return parser


def run_parts(parts, only, *args):
    """Calls each function in {name: function}, or with `only` one of them, and prints what it returns."""
    if only is not None and only not in parts:
        sys.exit("expected one of the parts %s, got --only %s" % (", ".join(parts), only))
    for name, run_part in parts.items():
        if only in (None, name):
            print(run_part(*args), flush=True)


def chosen_kind(args):
    """The kind of server that the test shall run on: zkd, or with --apache Apache ZooKeeper."""
    return apache38 if args.apache else zkd(args.zkd)
