"""Where traffic goes, as it follows from the rows: selectors, port rules, domains and their certificates."""
