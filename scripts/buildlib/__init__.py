"""The builders of release files, which `scripts/build` runs."""
