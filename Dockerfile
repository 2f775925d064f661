# Builds the images that replace those of Apache ZooKeeper. docs/operator-guide/containers.md says which one to use.
#
#   docker build --target official .          replaces the official image
#   docker build --target bitnami .           replaces Bitnami's
#   docker build --target confluent .         replaces Confluent's
#   docker build .                            the default image: only zkd; it accepts the variables of all three
#   docker build --build-arg VARIANT=shell .  the same with bash, nc, curl and the usual tools
#
# scripts/build-image writes the files of each image. Without a container engine it also makes the whole image, from the
# instructions of these stages.
#
# The build does not see git's history. To have `zkd --version` name the commit, add --build-arg ZKD_COMMIT="$(git rev-parse HEAD)".
FROM rust:1.100-bookworm AS build
WORKDIR /zkd
COPY . .
ARG ZKD_COMMIT
RUN scripts/build-static
ARG VARIANT=minimal
RUN apt-get update && for variant in $(printf '%s\n' official bitnami confluent "$VARIANT" | sort -u); do \
        scripts/build-image --binary "$(scripts/build-static)" --variant "$variant" --root "/images/$variant" || exit; \
    done && cp --archive "/images/$VARIANT" /images/default

FROM scratch AS common
LABEL org.opencontainers.image.title=zkd \
      org.opencontainers.image.description="A ZooKeeper-compatible coordination server" \
      org.opencontainers.image.licenses=Apache-2.0
# The ports for clients, for followers of the leader, and for elections.
EXPOSE 2181 2888 3888

FROM common AS bitnami
COPY --from=build /images/bitnami/ /
ENV ZKD_IMAGE=bitnami \
    PATH=/opt/bitnami/zookeeper/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    HOME=/ \
    ZOO_LOG_DIR=/opt/bitnami/zookeeper/logs \
    ZOOCFGDIR=/opt/bitnami/zookeeper/conf
WORKDIR /
EXPOSE 8080
USER 1001
ENTRYPOINT ["/opt/bitnami/scripts/zookeeper/entrypoint.sh"]
CMD ["/opt/bitnami/scripts/zookeeper/run.sh"]

FROM common AS confluent
COPY --from=build /images/confluent/ /
ENV ZKD_IMAGE=confluent \
    PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    COMPONENT=zookeeper \
    ZOOCFGDIR=/etc/kafka \
    ZOOCFG=zookeeper.properties
WORKDIR /home/appuser
VOLUME ["/var/lib/zookeeper/data", "/var/lib/zookeeper/log", "/etc/zookeeper/secrets"]
# This is appuser. With a number, Kubernetes can verify runAsNonRoot.
USER 1000
CMD ["/etc/confluent/docker/run"]

FROM common AS apache-layout
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/apache-zookeeper-3.9.3-bin/bin \
    ZOO_CONF_DIR=/conf \
    ZOO_DATA_DIR=/data \
    ZOO_DATA_LOG_DIR=/datalog \
    ZOO_LOG_DIR=/logs \
    ZOOCFGDIR=/conf
EXPOSE 8080
# Like the official image, these start as root, and run the server as the user zookeeper.
ENTRYPOINT ["/usr/local/bin/zkd", "container"]
CMD ["zkServer.sh", "start-foreground"]

FROM apache-layout AS official
COPY --from=build /images/official/ /
ENV ZKD_IMAGE=official
WORKDIR /apache-zookeeper-3.9.3-bin
VOLUME ["/data", "/datalog", "/logs"]

FROM apache-layout AS default
COPY --from=build /images/default/ /
ENV ZKD_IMAGE=default
# Probes call ./bin/zkCli.sh. The directory has the name that it has in the official image of the version that zkd reports.
WORKDIR /apache-zookeeper-3.9.3-bin
# Confluent's volumes are not declared here: they would hide the data of a volume that is mounted at /var/lib/zookeeper.
VOLUME ["/data", "/datalog", "/logs"]
