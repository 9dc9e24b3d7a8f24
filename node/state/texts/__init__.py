"""Private texts: variables, compose files, and what the audit log keeps of requests. They hold passwords in practice.

Every host has the whole state, so the log and the state hold these texts only *sealed*: encrypted for the managers and
the workers of their environment. The leader seals a command before it proposes it, and everything outside consensus
reads a view of the state in which they are open. Only command handlers see them sealed.
"""
