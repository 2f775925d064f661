"""The parts of scripts/bench.

    main          the command line, and the groups of rows one after the other
    rows          what is measured: names, arguments of the load generator, figures
    servers       zkd, Apache ZooKeeper and the floor, with the settings of a benchmark and what is measured on them
    server_kinds  the same servers for the programs in tests/system
    data_files    looks at a server's snapshots and logs
    bench         one run: its options, its servers and its record
    loads, tls, watches, fills, large, idle, latency, failover, flood, robust, disks, backups, scaling, zones, regions, bystanders,
    interfaces    measure the rows of the groups
    sample_trees  the trees of the group interfaces
    console_api   a client of the web console's API
    histograms    merges the latencies of several runs
    conditions    the commit, the machine and the command of a run
    record        keeps every report, in memory and as JSON lines
    table         prints all reports as Markdown
    published     which figures the documentation shows
    interfaces_table  the published table of the group interfaces
    publish       writes them into the documentation
    chart         draws the README's chart

The load generator is `zkd bench`. The "floor" is its mode that answers every request at once from one thread.
"""

import sys
from pathlib import Path

# The system tests' `support` starts and stops the servers, and some rows are measured by their programs.
sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "tests" / "system"))
