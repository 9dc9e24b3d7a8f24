"""How Corral is installed on a host: its folders, its wheels, its releases and its unit.

Only the standard library is used here: the installer runs from the wheel itself, before anything is installed.
"""
