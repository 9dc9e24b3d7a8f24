"""Carries out releases and their rollbacks, and redeploys, which release the newest images of a stack's tags."""
