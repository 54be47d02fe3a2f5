# A whole cluster in one container: docs/get-started/install.md.
FROM debian:12-slim AS build
WORKDIR /src
COPY scripts/deps scripts/
RUN scripts/deps build
COPY . .
RUN scripts/build release programs && scripts/runtime_packages build/bin >/packages

FROM debian:12-slim
COPY --from=build /packages /tmp/packages
RUN mkdir /etc/postgresql-common && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive xargs -a /tmp/packages apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-confold \
    && rm -rf /var/lib/apt/lists/* /tmp/packages
COPY --from=build /src/build/bin /opt/helium/bin
COPY scripts/container_start /opt/helium/bin/
# As root, so that endpoints run as another user than the one who has the keys.
ENV PATH=/opt/helium/bin:$PATH HELIUM_REPO_DIR=/var/lib/helium/cluster
VOLUME /var/lib/helium
EXPOSE 4432 7480
HEALTHCHECK --start-period=60s CMD ["helium", "doctor"]
ENTRYPOINT ["container_start"]
