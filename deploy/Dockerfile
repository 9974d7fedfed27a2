# An alternative to the image of `make release`. From the root of the repository:
#   docker build --file deploy/Dockerfile --build-arg OMBRE_COMMIT=$(git rev-parse HEAD) --tag ombre:0.8.0 .
FROM rust:1.100.1-bookworm AS build
WORKDIR /src
COPY rust-toolchain.toml .
RUN rustup toolchain install && rustup target add wasm32-wasip1
COPY . .
ARG OMBRE_COMMIT
RUN cargo build --locked --release -p ombre-controller --bin ombre && strip target/release/ombre

# Not distroless: the gateway's init container redirects the output of `ombre bootstrap` with a shell.
FROM debian:bookworm-slim
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/target/release/ombre /usr/local/bin/
COPY LICENSE /usr/share/doc/ombre/
RUN install --directory --owner 65532 --group 65532 --mode 0700 /var/lib/ombre /run/ombre
USER 65532:65532
ENV OMBRE_STATE_DIR=/var/lib/ombre OMBRE_LOCAL_SOCKET=/run/ombre/delivery.sock
EXPOSE 8600 8601 18000
ENTRYPOINT ["ombre"]
CMD ["serve"]
