# For public_files.py, so that it is tested without other people's files: this one must serve, and keep its data.
services:
  zookeeper:
    image: bitnami/zookeeper:3.9
    environment:
      - ZOO_4LW_COMMANDS_WHITELIST=srvr,ruok
    volumes:
      - data:/bitnami
    healthcheck:
      test: echo ruok | nc localhost 2181 | grep imok
  application:
    image: example
volumes:
  data:
