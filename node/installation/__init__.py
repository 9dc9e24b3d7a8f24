"""How Corral is installed on a host: its folders, its archives, its releases and its unit."""
