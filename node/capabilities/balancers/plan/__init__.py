"""From the state to what the HAProxy of a load balancer is told: its layout, its targets, its files, its commands."""
