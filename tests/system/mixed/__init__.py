"""Tests of ensembles of zkd and Apache ZooKeeper servers."""
