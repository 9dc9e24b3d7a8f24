"""Converts the snapshot of an earlier format, one format at a time.  Pure.

A migration changes a snapshot in place, as plain dicts and lists; a field that has its default may be missing. It never
refuses, deletes no data, and gives the same result on every host and in every later release. So it imports nothing from
the rest of Corral, and is not edited after its release.
"""
