# Envoy, the controller, and the two slots of a service. docs/install.md has the commands.
x-slot: &slot
  image: nginx:${OMBRE_BUILD:-stable-alpine}
  # `./deploy` returns when this passes.
  healthcheck: { test: [CMD, wget, -qO, /dev/null, "http://127.0.0.1"], interval: 1s, start_period: 30s }
  # A plain `docker compose up` must not replace a slot's build.
  profiles: [slot]
  restart: unless-stopped

services:
  home: *slot
  canary: *slot

  envoy:
    image: envoyproxy/envoy:v1.40.0
    command: [envoy, -c, /etc/envoy/ombre-envoy.yaml]
    # The directory, because ombre replaces its files and its socket.
    volumes: [".:/etc/envoy:ro"]
    ports: ["8080:8080"]
    restart: unless-stopped

  ombre:
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    command: serve --policy policy.yaml --state-dir ombre-state --local-socket ombre-run/delivery.sock --local-socket-group 101
    # Your user can read the admin token, and Envoy's group can open the socket.
    user: "${OMBRE_UID:?write your user ID into .env}:101"
    working_dir: /etc/envoy
    volumes: [".:/etc/envoy"]
    # The API listens on the host's loopback, for the CLI.
    network_mode: host
    restart: unless-stopped
