"""Serving of the web pages."""
