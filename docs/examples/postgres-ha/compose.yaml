name: postgres

# etcd has no passwords.  Other stacks reach only the service that they link to.
x-corral: {isolated: true}

x-image: &image
  build: .
  image: postgres-ha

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
      PATRONI_ETCD3_HOSTS: ${COMPOSE_PROJECT_NAME}_etcd_1:2379,${COMPOSE_PROJECT_NAME}_etcd_2:2379,${COMPOSE_PROJECT_NAME}_etcd_3:2379
    secrets: [db_password, superuser_password, replication_password, patroni_password]
    volumes:
      - data:/var/lib/postgresql/data
    shm_size: 256m
    stop_grace_period: 1m
    depends_on: [etcd]
    health_check: {port: 8008, request_line: /readiness, strategy: none}
    # Patroni's check also passes for a standby that receives nothing.
    healthcheck:
      test: psql -Atc "SELECT NOT pg_is_in_recovery() OR 'streaming' IN (SELECT status FROM pg_stat_wal_receiver)" | grep t
      interval: 5s
      retries: 6
      start_period: 1h

  # Each replica keeps its name with its data, and the label makes that name its host name.
  etcd:
    <<: *image
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
    labels:
      io.rancher.container.hostname_override: container_name
    command: >-
      sh -c 'exec etcd --name $$HOSTNAME
      --initial-advertise-peer-urls http://$$HOSTNAME:2380 --advertise-client-urls http://$$HOSTNAME:2379'
    environment:
      ETCD_DATA_DIR: /var/lib/etcd
      ETCD_INITIAL_CLUSTER: "\
        ${COMPOSE_PROJECT_NAME}_etcd_1=http://${COMPOSE_PROJECT_NAME}_etcd_1:2380,\
        ${COMPOSE_PROJECT_NAME}_etcd_2=http://${COMPOSE_PROJECT_NAME}_etcd_2:2380,\
        ${COMPOSE_PROJECT_NAME}_etcd_3=http://${COMPOSE_PROJECT_NAME}_etcd_3:2380"
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    volumes:
      - etcd:/var/lib/etcd
    # With the strategy `none`, Corral reports a failed check and restarts nothing: a restart brings no majority back.
    health_check: {port: 2379, request_line: /health, strategy: none}

volumes:
  data:
  etcd:

secrets:
  db_password: {file: ./secrets/db_password}
  superuser_password: {file: ./secrets/superuser_password}
  replication_password: {file: ./secrets/replication_password}
  patroni_password: {file: ./secrets/patroni_password}
