"""Key management: distributes the environments' keys, opens sealed secrets, and rotates the CA and gossip keys."""
