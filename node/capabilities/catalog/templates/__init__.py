"""Reads the templates of a catalog, of any format, into one: compose files with questions.  Pure."""
