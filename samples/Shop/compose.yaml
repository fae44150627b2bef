# Three storage nodes and two client nodes, all with the same settings. See docs/deploying.md.
x-copy: &copy
  image: shop
  restart: unless-stopped
  stop_grace_period: 90s
  secrets: [authority.pem, shop.pem, shop.key]
  environment:
    # The image runs as the user "app". A new volume gets the owner of the folder that it covers.
    ShardForge__DataDirectory: /home/app/data
    ShardForge__StorageNodes: shop-0:7400, shop-1:7400, shop-2:7400
    ShardForge__ClusterSecret: ${SHOP_SECRET:?set it to a long random text}
    ShardForge__PeerTls__CertificateFile: /run/secrets/shop.pem
    ShardForge__PeerTls__KeyFile: /run/secrets/shop.key
    ShardForge__PeerTls__TrustedRootsFile: /run/secrets/authority.pem

services:
  shop-0: { <<: *copy, hostname: shop-0, volumes: ["shop-0:/home/app"], ports: ["127.0.0.1:8080:8080"] }
  shop-1: { <<: *copy, hostname: shop-1, volumes: ["shop-1:/home/app"], ports: ["127.0.0.1:8081:8080"] }
  shop-2: { <<: *copy, hostname: shop-2, volumes: ["shop-2:/home/app"], ports: ["127.0.0.1:8082:8080"] }
  web: { <<: *copy, deploy: { replicas: 2 }, ports: ["127.0.0.1::8080"] }

# Made by: shardforge certificates tls shop && chmod a+r tls/shop.key
secrets:
  authority.pem: { file: tls/authority.pem }
  shop.pem: { file: tls/shop.pem }
  shop.key: { file: tls/shop.key }

volumes:
  shop-0:
  shop-1:
  shop-2:
