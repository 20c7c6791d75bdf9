# Three members on one host, with all services, TLS and authentication. See docs/operate/install.md.
#
#   docker compose up --detach --wait
#   docker compose exec q1 quorate status
name: quorate

x-member: &member
  image: ${QUORATE_IMAGE:-quorate:latest}
  restart: unless-stopped
  stop_grace_period: 1m
  healthcheck:
    test: [CMD, quorate, endpoint, health]
    interval: 10s
    start_period: 2m

# The image has no shell that could load admin.env.
x-administrator: &administrator
  ETCDCTL_CACERT: /data/member/tls/ca.pem
  ETCDCTL_CERT: /data/member/tls/admin.pem
  ETCDCTL_KEY: /data/member/tls/admin-key.pem

services:
  q1:
    <<: *member
    command: init --data-dir=/data/member --address=q1 --token-file=/run/quorate/token --set=certificate-hosts=localhost
    environment: {<<: *administrator, ETCDCTL_ENDPOINTS: "https://q1:2379"}
    volumes: ["q1:/data", "token:/run/quorate"]
    # The console.
    ports: ["127.0.0.1:2379:2379"]
  q2:
    <<: *member
    command: join --data-dir=/data/member --address=q2 --token-file=/run/quorate/token
    environment: {<<: *administrator, ETCDCTL_ENDPOINTS: "https://q2:2379"}
    volumes: ["q2:/data", "token:/run/quorate:ro"]
    depends_on: [q1]
  q3:
    <<: *member
    command: join --data-dir=/data/member --address=q3 --token-file=/run/quorate/token
    environment: {<<: *administrator, ETCDCTL_ENDPOINTS: "https://q3:2379"}
    volumes: ["q3:/data", "token:/run/quorate:ro"]
    depends_on: [q1]

volumes: {q1: {}, q2: {}, q3: {}, token: {}}
