"""Data on hosts: what containers mount, where it is, and the five rules of docs/concepts/volumes.md."""
