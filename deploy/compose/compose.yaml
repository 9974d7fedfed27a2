# Envoy, the controller, and the two slots of a service. docs/start/install.md has the commands.
# `./deploy` and `./stop` record each slot's state in .env, so `docker compose up` keeps it.
services:
  home: &slot
    image: nginx:${BUILD_home:-stable-alpine}
    restart: unless-stopped

  canary:
    <<: *slot
    image: nginx:${BUILD_canary:-stable-alpine}
    scale: ${SCALE_canary:-0}

  envoy:
    image: envoyproxy/envoy:v1.40.2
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
