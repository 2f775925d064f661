apiVersion: v2
name: zkd
description: A ZooKeeper-compatible coordination server. Replaces Bitnami's chart zookeeper, also as a dependency.
type: application
version: 0.7.0
# The tag of the image, unless image.tag names another one.
appVersion: 0.7.0
kubeVersion: ">=1.25.0-0"
keywords: [zookeeper, coordination, consensus]
