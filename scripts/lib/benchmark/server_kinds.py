"""Lets the programs in tests/system run the servers of a benchmark, with its ports and its JVM options."""

import functools
from collections.abc import Callable
from typing import Any

from support import ports
from support.ensemble import zkd

from .bench import Bench
from .servers import MeasuredApache


def server_kind(bench: Bench, kind: str, *java_options: str) -> Callable[..., Any]:
    """What the tests' ensembles are made of. `java_options` override those of the run."""
    ports.PORTS = bench.options.ports
    if kind in bench.binaries:
        return zkd(bench.binaries[kind])
    return functools.partial(MeasuredApache, version=kind.split()[1], java_options=[*bench.options.java_options, *java_options])
