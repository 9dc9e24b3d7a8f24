"""The shell script with which a host joins."""
