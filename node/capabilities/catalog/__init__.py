"""The application catalog: fetches template repositories with git, copies them between hosts and reads them."""
