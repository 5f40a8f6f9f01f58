#!/usr/bin/env bash
# shellcheck shell=bash
# Calls rustc, and compiles a test program without optimization. A profile cannot say that. Each crate with
# unit tests is compiled a second time, and optimizing it again takes far longer than its tests gain.
# It needs bash: dash drops variables with a hyphen, such as CARGO_BIN_EXE_etcd-server.
if [[ " $* " == *" --test "* ]]; then
    exec "$@" -Copt-level=0
fi
exec "$@"
