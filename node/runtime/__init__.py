"""Runtime support for the daemon: supervised tasks, time slicing, child processes, logging and failpoints."""
