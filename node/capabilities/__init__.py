"""The capabilities on top of the core.  Each folder has one's pure planner (`plan`), its loops and its drivers."""
