"""Redeploys: pulls the tags of a stack again, and upgrades the services whose images have changed."""
