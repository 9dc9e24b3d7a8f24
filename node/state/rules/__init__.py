"""What users may ask for: rules for names, launch configs and their parts."""
