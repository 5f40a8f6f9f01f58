//! Tests of import and export, on etcd data directories that are built record by record.

mod etcd_builder;
mod export;
mod import;
