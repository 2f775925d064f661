#!/bin/bash
# Runs a command. A shell script that ends with run.sh may edit the configuration first, so that must exist by then.
if (($# > 1)) && [[ $* == */run.sh* ]]; then
    /opt/bitnami/scripts/zookeeper/setup.sh || exit
fi
exec "$@"
