#!/bin/bash
# Succeeds if the server responds to ruok on its plaintext port. A server without one has a client.cfg, and is asked over TLS.
seconds=${ZOO_HC_TIMEOUT:-5}
if [[ -f /opt/bitnami/zookeeper/conf/client.cfg ]]; then
    exec timeout "$seconds" zkServer.sh status
fi
[[ $(echo ruok | timeout "$seconds" nc -w "$seconds" localhost "${ZOO_PORT_NUMBER:-2181}") == imok ]]
