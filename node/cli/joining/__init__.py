"""The steps of `node join` on the new host, before its daemon starts."""
