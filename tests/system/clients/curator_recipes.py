"""Do Curator's recipes see the same on zkd as on Apache ZooKeeper 3.8?

    tests/system/run clients/curator_recipes.py --zkd target/release/zkd

Compiles curator/Recipes.java and runs it against a new server of each kind. It must succeed on both and print
the same. Takes about 30 seconds.
"""
import sys

from support.client_programs import compare_outputs, compile_java

if __name__ == "__main__":
    sys.exit(compare_outputs(lambda directory: compile_java(directory, "Recipes"), __doc__))
