"""Alerts: turns lasting problems into messages, and delivers them by webhook or mail.

All receivers are sealed to the cluster's key, also an environment's: the sender may be of another environment.
"""
