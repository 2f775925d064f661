"""What several programs in tests/system share.

    servers, ensemble, ports               start and stop zkd and Apache servers
    tls_ensemble, named_hosts              ensembles with quorum TLS, whose members have addresses and names of their own
    waiting                                wait_until, the one way to wait for a condition
    logins                                 the digest of a login, for ACLs and settings
    client, request_bodies, codes          a ZooKeeper client that sends requests as bytes
    program                                the command line that most programs have
    timing                                 time limits, the only checks for which a test is repeated
    client_threads                         clients that write while something happens to their servers
    pipelined_writers, mixed_writers       such clients, each with a model of what the servers must hold
    server_faults, network_namespaces      kill, pause and cut off servers
    slow_flushes, power_cuts               disks that are slow, or lose what was not flushed
    relays, distance                       stalled links between servers; delay, jitter, loss and bandwidth
    steady_clients                         real clients that report every change of their connection state
    greedy_clients                         clients that flood, leak znodes or watches, or do not read
    small_servers                          zkd servers with little memory and a small volume
    planting                               many bugs in one copy of the source, each behind a switch
    comparisons                            compare results with expected ones, or zkd's with Apache's
    consistency, txn_log                   compare everything that the servers of an ensemble hold
    control_plane, helm, kubelet, pods     a real Kubernetes control plane, Helm, and a stand-in for its nodes
    certificates, digest_md5, audit_lines  what the tests of TLS, SASL and the audit log need
"""
