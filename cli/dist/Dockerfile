# In the top folder of the checkout:
#   docker build -f cli/dist/Dockerfile --build-arg ODRADEK_COMMIT=$(git rev-parse --short HEAD) -t odradek:0.3.0 .
FROM rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends busybox ca-certificates jq libgssapi-krb5-2 netcat-openbsd \
    && rustup component add llvm-tools
WORKDIR /src
COPY . .
ARG ODRADEK_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cli/dist/build /out rootfs && mkdir /image && tar -xf /out/rootfs.tar -C /image

# steps/image.sh reads the settings below. Keep each on one line.
FROM scratch
COPY --from=build /image /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/kafka/bin
# A number, so that Kubernetes can verify runAsNonRoot.
USER 1000:1000
WORKDIR /
EXPOSE 9092/tcp
VOLUME ["/etc/kafka/secrets", "/mnt/shared/config", "/var/lib/kafka/data"]
# No ENTRYPOINT, because Testcontainers and many compose files replace the command.
CMD ["/etc/kafka/docker/run"]
