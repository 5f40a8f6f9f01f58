# syntax=docker/dockerfile:1
#
# The image of one member. From the checkout's root:
#     docker build --file deploy/Dockerfile --tag etcd-rust:3.7.4-0.1.0 .
# It needs about 4 GB of memory, and takes minutes: RocksDB is compiled too.

# Both base images are Debian 12, so the binary runs with the libraries it was linked against.
FROM rust:1.95-bookworm AS build
# RocksDB is C++20 (g++ 11 or newer), its header is read with libclang, jemalloc's build is a makefile.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends g++ make libclang-dev \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    cargo build --release --locked --package etcd-server --package etcdutl

# Lays out the files that the image adds. `cargo xtask deploy-check` runs this same command.
FROM build AS files
WORKDIR /image
RUN install -D --mode=0755 --target-directory=usr/local/bin \
        /src/target/release/etcd-server /src/target/release/etcdutl \
 && ln -s etcd-server usr/local/bin/etcd \
 && install -d --mode=0700 var/lib/etcd

# No shell, no package manager: glibc, libstdc++, certificate authorities and a user called nonroot.
FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=files /image/usr /usr
COPY --from=files --chown=65532:65532 /image/var/lib/etcd /var/lib/etcd
WORKDIR /var/lib/etcd
USER 65532:65532
EXPOSE 2379 2380
ENTRYPOINT ["/usr/local/bin/etcd-server"]
