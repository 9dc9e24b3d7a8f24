"""Features built on the cluster core. Each package has one feature's pure planner (`plan`), loops and drivers."""
