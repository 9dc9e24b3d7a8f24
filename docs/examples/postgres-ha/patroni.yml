scope: postgres

restapi:
  listen: 0.0.0.0:8008

bootstrap:
  # Only the first start reads this section.  Later, change `dcs` with `patronictl edit-config`.
  dcs:
    # A commit waits for a standby, even if there is none, and only that standby may take over.
    synchronous_mode: true
    synchronous_mode_strict: true
    # A primary that cannot reach etcd must step down before its lease ends: loop_wait + 2 * retry_timeout <= ttl.
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    postgresql:
      use_pg_rewind: true
      parameters:
        # A member that stays away must not fill the others' disks.  Beyond this, it needs `patronictl reinit`.
        max_slot_wal_keep_size: 10GB
        wal_sender_timeout: 10s
        wal_receiver_timeout: 10s
  initdb: [data-checksums, {encoding: UTF8}]
  post_bootstrap: create-database

postgresql:
  listen: 0.0.0.0:5432
  # Patroni renames and removes this folder, so it cannot be the volume itself.
  data_dir: /var/lib/postgresql/data/pgdata
  pgpass: /tmp/pgpass
  basebackup: {checkpoint: fast}
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  pg_hba:
    - local all postgres peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256

watchdog:
  mode: "off"
