FROM postgres:17-trixie
RUN apt-get update \
    && apt-get install -y --no-install-recommends patroni python3-etcd etcd-server curl \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o postgres -g postgres -m 700 /var/lib/etcd
COPY patroni.yml /etc/patroni.yml
COPY member create-database /usr/local/bin/
ENV PATRONICTL_CONFIG_FILE=/etc/patroni.yml
USER postgres
STOPSIGNAL SIGTERM
ENTRYPOINT []
CMD ["member", "patroni", "/etc/patroni.yml"]
