apiVersion: v2
name: zookeeper
description: Stands in for Bitnami's chart in tests of upgrades. Its pods run zkd, with the variables that that chart sets.
version: 13.0.0
