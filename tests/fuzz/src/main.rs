//! The libFuzzer target, which passes each input to [`etcd_fuzz::run`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| etcd_fuzz::run(input));
