"""Traffic routing derived from the state: selectors, port rules, domains and their certificates."""
