"""`/v1-catalog`: the templates of all sources, as Rancher's clients read them (docs/catalog.md, "The API")."""
