# Three nodes of one cluster, each with a volume of its own. First make the image, in this folder:
#   dotnet publish -t:PublishContainer -p:ContainerRepository=visits
#   echo "VISITS_SECRET=$(openssl rand -hex 32)" > .env
#   shardforge certificates tls visits && chmod a+r tls/visits.key
#   docker compose up        # or podman compose up
#   curl http://localhost:8081/
x-node: &node
  image: visits
  command: ["--Serve=true", "--Urls=http://0.0.0.0:8080"]
  stop_grace_period: 90s
  secrets: [authority.pem, visits.pem, visits.key]

x-settings: &settings
  # The image runs as the user "app". A new volume gets the owner of the folder that it covers; elsewhere it would be root's.
  ShardForge__DataDirectory: /home/app/data
  ShardForge__ClusterSecret: ${VISITS_SECRET:?set it to a long random text}
  ShardForge__PeerTls__CertificateFile: /run/secrets/visits.pem
  ShardForge__PeerTls__KeyFile: /run/secrets/visits.key
  ShardForge__PeerTls__TrustedRootsFile: /run/secrets/authority.pem
  ShardForge__StorageNodes: n1:7400, n2:7400, n3:7400

services:
  n1:
    <<: *node
    environment: { <<: *settings, ShardForge__NodeId: n1 }
    volumes: ["n1:/home/app"]
    ports: ["8081:8080"]
  n2:
    <<: *node
    environment: { <<: *settings, ShardForge__NodeId: n2 }
    volumes: ["n2:/home/app"]
    ports: ["8082:8080"]
  n3:
    <<: *node
    environment: { <<: *settings, ShardForge__NodeId: n3 }
    volumes: ["n3:/home/app"]
    ports: ["8083:8080"]

secrets:
  authority.pem: { file: tls/authority.pem }
  visits.pem: { file: tls/visits.pem }
  visits.key: { file: tls/visits.key }

volumes:
  n1:
  n2:
  n3:
