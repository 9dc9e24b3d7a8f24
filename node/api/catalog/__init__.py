"""`/v1-catalog`: the templates of all sources, as Rancher's clients read them (reference/api.md, "Other endpoints")."""
