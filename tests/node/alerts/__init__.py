"""Tests of node.alerts."""
