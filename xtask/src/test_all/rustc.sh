#!/bin/sh
# shellcheck shell=sh
# Calls rustc, and compiles a test program without optimization. A profile cannot say that. Each crate with
# unit tests is compiled a second time, and optimizing it again takes far longer than its tests gain.
case " $* " in
*" --test "*) exec "$@" -Copt-level=0 ;;
*) exec "$@" ;;
esac
