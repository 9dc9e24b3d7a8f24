name: postgres

# etcd has no passwords.  Other stacks reach only the service that they link to.
x-corral: {isolated: true}

x-image: &image
  build: .
  image: postgres-ha

x-etcd: &etcd
  <<: *image
  environment:
    ETCD_DATA_DIR: /var/lib/etcd
    ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_AUTO_COMPACTION_RETENTION: 1h
  labels:
    postgres-ha.role: etcd
    io.rancher.scheduler.affinity:container_label_ne: postgres-ha.role=etcd
  # With the strategy `none`, Corral reports a failed check and restarts nothing: a restart brings no majority back.
  health_check: {port: 2379, request_line: /health, strategy: none}

services:
  # The name for clients.
  primary:
    image: haproxy:3.2
    deploy:
      replicas: 2
    volumes:
      - ./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
    depends_on: [server]
    health_check: {port: 8404, request_line: /health, strategy: none}

  # Patroni and PostgreSQL.  With one container on each host, each has its own volume.
  server:
    <<: *image
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
      # The time lets Patroni choose a synchronous standby before the next member stops.
      update_config: {parallelism: 1, monitor: 10s}
    environment:
      DATABASE: ${DATABASE:-shop}
    secrets: [db_password, superuser_password, replication_password, patroni_password]
    volumes:
      - data:/var/lib/postgresql/data
    shm_size: 256m
    stop_grace_period: 1m
    depends_on: [etcd1, etcd2, etcd3]
    health_check: {port: 8008, request_line: /readiness, strategy: none}
    # Patroni's check also passes for a standby that receives nothing.
    healthcheck:
      test: psql -Atc "SELECT NOT pg_is_in_recovery() OR 'streaming' IN (SELECT status FROM pg_stat_wal_receiver)" | grep t
      interval: 5s
      retries: 6
      start_period: 1h

  # A member of etcd needs a fixed name that stays with its data, so each is a service.  Because of `depends_on`,
  # an upgrade takes them one after the other.
  etcd1:
    <<: *etcd
    command: etcd --name etcd1 --initial-advertise-peer-urls http://etcd1:2380 --advertise-client-urls http://etcd1:2379
    volumes: [etcd1:/var/lib/etcd]
  etcd2:
    <<: *etcd
    command: etcd --name etcd2 --initial-advertise-peer-urls http://etcd2:2380 --advertise-client-urls http://etcd2:2379
    volumes: [etcd2:/var/lib/etcd]
    depends_on: [etcd1]
  etcd3:
    <<: *etcd
    command: etcd --name etcd3 --initial-advertise-peer-urls http://etcd3:2380 --advertise-client-urls http://etcd3:2379
    volumes: [etcd3:/var/lib/etcd]
    depends_on: [etcd2]

volumes:
  data:
  etcd1:
  etcd2:
  etcd3:

secrets:
  db_password: {file: ./secrets/db_password}
  superuser_password: {file: ./secrets/superuser_password}
  replication_password: {file: ./secrets/replication_password}
  patroni_password: {file: ./secrets/patroni_password}
