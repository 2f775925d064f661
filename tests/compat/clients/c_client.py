"""Does a C program on libzookeeper_mt see the same on zkd as on Apache ZooKeeper 3.8?

    tests/compat/run clients/c_client.py --zkd target/release/zkd

Compiles c_client/client.c and runs it against a new server of each kind. It must succeed on both and print
the same. Takes about 20 seconds.
"""
import os
import subprocess
import sys

from support.client_programs import compare_outputs

HERE = os.path.dirname(os.path.abspath(__file__))


def compile_client(directory):
    program = os.path.join(directory, "client")
    subprocess.run(["gcc", "-std=gnu11", "-O1", "-Wall", "-Wextra", "-DTHREADED", "-o", program,
                    os.path.join(HERE, "c_client", "client.c"), "-lzookeeper_mt", "-lpthread"], check=True)
    return [program]


if __name__ == "__main__":
    sys.exit(compare_outputs(compile_client, __doc__))
