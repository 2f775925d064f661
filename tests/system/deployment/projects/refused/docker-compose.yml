# For public_files.py: this volume is at the path of another image.
services:
  zookeeper:
    image: confluentinc/cp-zookeeper:7.9.0
    environment:
      ZOOKEEPER_CLIENT_PORT: 2181
    volumes:
      - ./data:/data
