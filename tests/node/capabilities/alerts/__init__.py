"""Tests of node.capabilities.alerts."""
