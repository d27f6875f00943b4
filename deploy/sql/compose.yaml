# Three database nodes on one host, for development: no certificates, no password, and one disk.
# From the project's root:
#
#     podman compose -f deploy/sql/compose.yaml up --detach
#     psql postgres://postgres@127.0.0.1:5432
name: quorate-sql

x-node: &node
  image: quorate
  build:
    context: ../..
    dockerfile: deploy/Containerfile
  # Limited, because a decommissioned node refuses every start.
  restart: on-failure:5
  stop_grace_period: 20s

services:
  n1:
    <<: *node
    command: >-
      quorate sql start --advertise-address=n1:5480 --zone=a --join=n1:5480,n2:5480,n3:5480 --insecure
      --data-dir=/var/lib/quorate --sql-address=0.0.0.0:5432 --peer-address=0.0.0.0:5480 --http-address=0.0.0.0:5481
    ports: ["127.0.0.1:5432:5432", "127.0.0.1:5481:5481"]
    volumes: ["n1:/var/lib/quorate"]
  n2:
    <<: *node
    command: >-
      quorate sql start --advertise-address=n2:5480 --zone=b --join=n1:5480,n2:5480,n3:5480 --insecure
      --data-dir=/var/lib/quorate --sql-address=0.0.0.0:5432 --peer-address=0.0.0.0:5480 --http-address=0.0.0.0:5481
    ports: ["127.0.0.1:25432:5432", "127.0.0.1:25481:5481"]
    volumes: ["n2:/var/lib/quorate"]
  n3:
    <<: *node
    command: >-
      quorate sql start --advertise-address=n3:5480 --zone=c --join=n1:5480,n2:5480,n3:5480 --insecure
      --data-dir=/var/lib/quorate --sql-address=0.0.0.0:5432 --peer-address=0.0.0.0:5480 --http-address=0.0.0.0:5481
    ports: ["127.0.0.1:35432:5432", "127.0.0.1:35481:5481"]
    volumes: ["n3:/var/lib/quorate"]
  init:
    <<: *node
    command: quorate sql init --peer-address=n1:5480 --insecure
    depends_on: [n1, n2, n3]

volumes:
  n1:
  n2:
  n3:
