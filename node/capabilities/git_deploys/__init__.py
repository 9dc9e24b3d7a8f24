"""Deploys the stacks that follow a git branch, by running `compose up` on its commits."""
