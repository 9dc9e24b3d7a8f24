"""`/v1-catalog`: the templates of all sources, as Rancher's clients read them.

See docs/reference/api.md, "Other endpoints".
"""
