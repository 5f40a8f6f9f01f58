# syntax=docker/dockerfile:1
#
# The image of one member. From the checkout's root:
#     docker build --file deploy/Dockerfile --tag etcd-rust:3.7.5-0.3.0 .
# It takes minutes: RocksDB is compiled too. Give it 8 GB of memory: the server's link alone takes 4.

FROM rust:1.100-bookworm AS build
# RocksDB is C++20 (g++ 11 or newer), its header is read with libclang, jemalloc's build is a makefile.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends g++ make libclang-dev \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    cargo xtask rocksdb \
 && cargo build --release --locked --config .cargo/static.toml --target host-tuple \
    --package etcd-server --package etcdctl --package etcdutl \
 && cp target/*/release/etcd-server target/*/release/etcdctl target/*/release/etcdutl target/release

# Lays out the files that the image adds. `cargo xtask deploy-check` runs this same command.
# The server keeps the names of its functions, for /debug/pprof/profile.
FROM build AS files
WORKDIR /image
RUN install -d usr/local/bin var/etcd var/lib/etcd \
 && strip --strip-debug -o usr/local/bin/etcd /src/target/release/etcd-server \
 && strip -o usr/local/bin/etcdctl /src/target/release/etcdctl \
 && strip -o usr/local/bin/etcdutl /src/target/release/etcdutl \
 && chmod 0755 usr/local/bin/* \
 && ln -s etcd usr/local/bin/etcd-server

# No shell and no libraries, only users and certificate authorities. As in etcd's image,
# whoever runs it chooses the program and the user.
FROM gcr.io/distroless/static-debian12
COPY --from=files /image/usr /usr
COPY --from=files /image/var /var
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
