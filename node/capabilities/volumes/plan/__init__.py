"""The pure decisions about backups of volumes."""
