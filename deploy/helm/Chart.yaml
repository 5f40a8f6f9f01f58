apiVersion: v2
name: etcd
description: A drop-in replacement for etcd 3.7, in Rust
type: application
version: 0.7.0
appVersion: 3.7.5-0.3.0
