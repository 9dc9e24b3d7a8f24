"""Docker Swarm on the hosts of an environment.

`Environment.swarm` names a founder for an *epoch*. Nobody joins before the founder has recorded the swarm's id, so
until then another host may take the claim over; afterwards only `RecoverSwarm` begins an epoch. A worker's Docker does
not say which swarm it is in, so each host writes a note before it founds or joins. Join tokens are stored nowhere.
"""
