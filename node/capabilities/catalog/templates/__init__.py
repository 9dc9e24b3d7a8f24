"""Converts application templates in Rancher's or Dokploy's format to compose files with questions. Pure.

A *question* is a variable whose value the user supplies when launching the template.
"""
