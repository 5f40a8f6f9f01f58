apiVersion: v2
name: etcd
description: An imitation of Bitnami's chart, with its names, volumes and secrets, and only the values that the scenario sets
version: 0.0.1
