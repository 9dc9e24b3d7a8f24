"""A host's membership in the cluster: joining, its identity and certificates, readmission and recovery."""
