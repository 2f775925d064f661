#!/bin/bash
# Succeeds if the server responds to ruok on its plaintext port.
seconds=${ZOO_HC_TIMEOUT:-5}
[[ $(echo ruok | timeout "$seconds" nc -w "$seconds" localhost "${ZOO_PORT_NUMBER:-2181}") == imok ]]
