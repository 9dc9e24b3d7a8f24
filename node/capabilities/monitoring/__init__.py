"""Monitoring: the list of problems, the doctor, usage figures and debug bundles."""
