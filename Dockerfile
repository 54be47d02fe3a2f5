# A whole cluster in one container: docs/get-started/install.md. The image installs the Debian package, so first run
# "scripts/package deb". "scripts/package image" does both steps, and needs no Docker.
ARG BASE=debian:12-slim
FROM $BASE
COPY build-packages/helium_*.deb /tmp/
RUN mkdir /etc/postgresql-common && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-confold \
       /tmp/helium_*.deb curl jq etcd-server \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /tmp/helium_*.deb /etc/ssl/private/ssl-cert-snakeoil.key
COPY packaging/container_start packaging/pod_start /usr/local/bin/
# As root, so that endpoints run as another user than the one who has the keys. Sandboxes need a privileged container.
ENV HELIUM_REPO_DIR=/var/lib/helium/cluster HELIUM_POSTGRES_DIR=/var/lib/helium/postgresql HELIUM_ISOLATION=none
VOLUME /var/lib/helium
EXPOSE 4432 7480
ENTRYPOINT ["container_start"]
