"""One module for each kind of row: what commands do to it, and what others may want to know of it."""
