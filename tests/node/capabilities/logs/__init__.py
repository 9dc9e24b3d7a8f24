"""Tests of node.capabilities.logs."""
