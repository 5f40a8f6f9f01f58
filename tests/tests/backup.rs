//! The continuous backup restores every revision and time, and survives its bucket and its operator.

mod setup;
mod restores;
mod timelines;
mod damage;
mod maintenance;
mod clocks;
mod bucket;
mod key_file;
mod careful_buckets;
mod late_uploads;
mod foreign_source;
mod access;
mod kubernetes;
mod plain_etcd;
mod targets;
mod reports;
