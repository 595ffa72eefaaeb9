# Nimbus, two supervisors and the web page. Each has a host name, at which the others reach it.
# docs/operate/docker.md explains the variables.
name: rainband

x-image: &image
  image: rainband:0.20.0
  pull_policy: never
  init: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-environment: &environment
  RAINBAND_NIMBUS_SEEDS: nimbus:6627
  RAINBAND_LOG_FORMAT: ${LOG_FORMAT:-json}
  RAINBAND_LOG_TO_OUTPUT: "true"

x-daemon: &daemon
  <<: *image
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on: {setup: {condition: service_completed_successfully}}
  env_file: [{path: settings.env, required: false}]
  environment: *environment

x-healthcheck: &healthcheck {interval: 15s, timeout: 15s, retries: 4, start_period: 60s}

# The supervisors keep copies of each other's state, through port 6698 of the project's network.
x-supervisor: &supervisor
  <<: *daemon
  mem_limit: ${SUPERVISOR_MEMORY:-2g}
  environment:
    <<: *environment
    RAINBAND_SUPERVISOR_HEALTH_PORT: "6699"
    RAINBAND_SUPERVISOR_SECRETS_DIR: /etc/rainband/secrets
  healthcheck:
    <<: *healthcheck
    test: >-
      python -c "import socket, urllib.request as web;
      [web.build_opener(web.ProxyHandler({})).open(f'http://{socket.gethostname()}:6699/{path}') for path in ('live', 'ready')]"

services:
  # Builds the image of all services. On the first start, it makes the cluster's key and a password for the page.
  setup:
    <<: *image
    build: {context: .., dockerfile: deploy/Dockerfile, args: [EXTRAS, RAINBAND_COMPILE, RAINBAND_OPT]}
    entrypoint: [sh, -ec]
    command:
      - |
        umask 077
        cd /etc/rainband
        test -e keys/cluster.key || rainband keygen keys
        test -e tokens/tokens.json || rainband token create --role operate > tokens/operate
    environment: {RAINBAND_UI_TOKENS_FILE: /etc/rainband/tokens/tokens.json}
    volumes: ["keys:/etc/rainband/keys", "tokens:/etc/rainband/tokens", "secrets:/etc/rainband/secrets"]
  nimbus:
    <<: *daemon
    command: nimbus -c nimbus.host=nimbus
    mem_limit: ${NIMBUS_MEMORY:-1g}
    healthcheck: {<<: *healthcheck, test: [CMD, rainband, list]}
    volumes: ["keys:/etc/rainband/keys", "nimbus:/var/lib/rainband", "backups:/backups"]
  supervisor-1:
    <<: *supervisor
    command: supervisor --stop-workers -c supervisor.host=supervisor-1
    volumes: ["keys:/etc/rainband/keys:ro", "secrets:/etc/rainband/secrets:ro", "supervisor-1:/var/lib/rainband"]
  supervisor-2:
    <<: *supervisor
    command: supervisor --stop-workers -c supervisor.host=supervisor-2
    volumes: ["keys:/etc/rainband/keys:ro", "secrets:/etc/rainband/secrets:ro", "supervisor-2:/var/lib/rainband"]
  ui:
    <<: *daemon
    command: ui --host 0.0.0.0 --port 6680
    # The page speaks plain HTTP, so only this machine reaches it.
    ports: ["127.0.0.1:${PAGE_PORT:-6680}:6680"]
    mem_limit: ${PAGE_MEMORY:-512m}
    environment: {<<: *environment, RAINBAND_UI_TOKENS_FILE: /etc/rainband/tokens/tokens.json}
    # Only a connection, because each request without a token would enter the audit log.
    healthcheck: {<<: *healthcheck, test: "bash -c '< /dev/tcp/127.0.0.1/6680'"}
    volumes: ["keys:/etc/rainband/keys:ro", "tokens:/etc/rainband/tokens", "ui:/var/lib/rainband"]

volumes: {keys: {}, tokens: {}, secrets: {}, nimbus: {}, backups: {}, supervisor-1: {}, supervisor-2: {}, ui: {}}
