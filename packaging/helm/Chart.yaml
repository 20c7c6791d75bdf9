apiVersion: v2
name: quorate
description: One replicated cluster that speaks the protocols of etcd, S3, Kafka, Redis and RabbitMQ
version: 0.1.0
