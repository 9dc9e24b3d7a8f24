"""The replicated state machine: `apply` derives the next state from a command, and `encode_state` serializes it.

Nothing else changes or serializes a state. The package is pure: it reads no clock and uses no randomness, so the same
commands give the same state on every replica.

This file imports nothing, since the command line needs only the rules.
"""
