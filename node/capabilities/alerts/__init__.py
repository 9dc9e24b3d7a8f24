"""Alerts: turns lasting problems into messages, and delivers them by webhook or mail."""
