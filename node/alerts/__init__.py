"""How a message about problems gets to a webhook or a mailbox; node.plan.alerts decides what is sent."""
