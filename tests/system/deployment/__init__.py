"""Tests of packages, container images and the Helm chart."""
