"""Does a C program on libzookeeper_mt see the same on zkd as on Apache ZooKeeper 3.8?

    tests/system/run clients/c_client.py --zkd target/release/zkd

Compiles c_client/client.c and runs it against a new server of each kind. It must succeed on both and print
the same. Takes about 20 seconds.
"""
import sys

from support.client_programs import compare_outputs, compile_c

if __name__ == "__main__":
    sys.exit(compare_outputs(lambda directory: compile_c(directory, "client"), __doc__))
