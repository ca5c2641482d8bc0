# Three members and the console on one machine, without TLS. See docs/operations/install.md.
#
# The members advertise their service names, which the host cannot resolve. So run commands with --cluster inside a container. A member
# whose volume was deleted cannot rejoin until you replace it: see docs/operations/cluster.md. A service is healthy only while it can use
# the cluster. The console is an agent, and its tokens are in /var/lib/tenure/tokens.
name: tenure

x-container: &container
  image: tenure
  # No image is published. n1 builds it, and an image of this name in a registry would be someone else's.
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-member: &member
  <<: *container
  environment:
    TENURE_AUTO_COMPACTION_RETENTION: 1h
    TENURE_INITIAL_CLUSTER: n1=http://n1:2380,n2=http://n2:2380,n3=http://n3:2380
    TENURE_INITIAL_CLUSTER_TOKEN: ${COMPOSE_PROJECT_NAME}
    TENURE_LISTEN_PEER_URLS: http://0.0.0.0:2380
  healthcheck:
    test: [CMD, tenure, endpoint, health]
    interval: 5s
    timeout: 10s
    start_period: 1m

# The members must not depend on each other, because a new cluster forms only when all run.
services:
  n1:
    <<: *member
    build: {context: .., dockerfile: deploy/Containerfile}
    command: serve --name=n1 --advertise-client-urls=http://n1:2379 --initial-advertise-peer-urls=http://n1:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["n1:/var/lib/tenure"]

  n2:
    <<: *member
    command: serve --name=n2 --advertise-client-urls=http://n2:2379 --initial-advertise-peer-urls=http://n2:2380
    ports: ["127.0.0.1:2479:2379"]
    volumes: ["n2:/var/lib/tenure"]

  n3:
    <<: *member
    command: serve --name=n3 --advertise-client-urls=http://n3:2379 --initial-advertise-peer-urls=http://n3:2380
    ports: ["127.0.0.1:2579:2379"]
    volumes: ["n3:/var/lib/tenure"]

  # An agent serves the console, because `tenure console` listens only on loopback, which a published port cannot reach.
  console:
    <<: *container
    command: agent --node=console --state-dir=/var/lib/tenure --listen=0.0.0.0:8500 --allow-plain-http --allow-host=console --dns=off
    environment:
      TENURE_ENDPOINTS: n1:2379,n2:2379,n3:2379
    depends_on: [n1, n2, n3]
    healthcheck:
      # The image has no HTTP client.
      test:
        - CMD
        - bash
        - -c
        - >-
          exec 3<>/dev/tcp/127.0.0.1/8500 && printf 'GET /health HTTP/1.0\r\nHost: localhost\r\n\r\n' >&3 && head -n 1 <&3 | grep -q ' 200 '
      interval: 5s
      timeout: 10s
      start_period: 1m
    ports: ["127.0.0.1:8500:8500"]
    volumes: ["console:/var/lib/tenure"]

volumes:
  n1:
  n2:
  n3:
  console:
