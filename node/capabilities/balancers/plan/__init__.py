"""Pure planners that derive a load balancer's HAProxy layout, targets, files and runtime commands from the state."""
