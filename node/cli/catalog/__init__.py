"""What `node catalog install` and `upgrade` do: ask the questions, show the plan, launch and wait."""
