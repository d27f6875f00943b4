# Three members on one host, for development: no certificates, and one disk. The ports are published
# only on the host's loopback. From the project's root:
#
#     podman compose -f deploy/compose.yaml up --detach
#     quorate --endpoints http://127.0.0.1:2379 status
x-member: &member
  image: quorate
  build:
    context: ..
    dockerfile: deploy/Containerfile
  restart: on-failure
  environment:
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    # A published port does not arrive at loopback, so only this list stops DNS rebinding.
    ETCD_HOST_WHITELIST: localhost,127.0.0.1,m1,m2,m3
    ETCD_INITIAL_CLUSTER: m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380

services:
  m1:
    <<: *member
    command: quorate server --name m1 --initial-advertise-peer-urls http://m1:2380 --advertise-client-urls http://127.0.0.1:2379
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/quorate"]
  m2:
    <<: *member
    command: quorate server --name m2 --initial-advertise-peer-urls http://m2:2380 --advertise-client-urls http://127.0.0.1:22379
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["m2:/var/lib/quorate"]
  m3:
    <<: *member
    command: quorate server --name m3 --initial-advertise-peer-urls http://m3:2380 --advertise-client-urls http://127.0.0.1:32379
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["m3:/var/lib/quorate"]

volumes:
  m1:
  m2:
  m3:
