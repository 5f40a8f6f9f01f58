//! Full disks, I/O errors and corrupt files: acknowledged writes survive, and no client is served
//! wrong data.

mod accident;
mod damaged_files;
mod failing;
mod failing_cluster;
mod full;
mod workload;
mod plain_file_system;
mod data_loss;
mod corrupt_snapshot;
mod case_selection;
mod marked_store;
mod local_damage;
mod mending;
mod salvage;
mod crashes;
mod tight;
