"""The parts of clients/matrix.py.

    libraries   the rows
    builds      installs the libraries and compiles their drivers
    driver      talks to a running driver
    scenario    what every client does, and what it must see
    cluster     the servers
    trial       runs the clients of one column side by side, and collects their results
    columns     the columns, with `limits` for those that reach a limit
"""
