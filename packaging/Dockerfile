# An image with the program alone, from the root of the repository:
#
#   docker build --file packaging/Dockerfile --tag quorate .
#   docker run --publish 127.0.0.1:2379:2379 --publish 127.0.0.1:9000:9000 --volume quorate:/data quorate \
#       init --data-dir /data/member --address localhost
FROM rust:1.100-slim-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --package quorate --profile dist && mkdir /data

# The C library and certificates, no shell. `nonroot` is the user 65532.
FROM gcr.io/distroless/cc-debian12:nonroot
LABEL org.opencontainers.image.title="Quorate" \
      org.opencontainers.image.description="One replicated cluster for keys, objects, topics, caches and queues that speaks the protocols of etcd, S3, Kafka, Redis and RabbitMQ"
COPY --from=build /source/target/dist/quorate /usr/bin/quorate
COPY --from=build --chown=65532:65532 /data /data
# compose.yaml mounts a volume here for the token. A new volume takes the owner of this folder.
COPY --from=build --chown=65532:65532 /data /run/quorate
ENV ETCD_DATA_DIR=/data/member
VOLUME /data
EXPOSE 2379 2380 2381 5672 6379 9000 9092
ENTRYPOINT ["quorate"]
CMD ["serve"]
