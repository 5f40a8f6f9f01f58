//! Members are added to and removed from a running cluster, and no acknowledged write is lost.

mod membership;
mod growth;
mod health_interval;
mod rejected_joins;
mod learners;
mod removal;
mod peer_urls;
mod force_new_cluster;
mod recovery;
mod first_member;
mod second_cluster;
mod lost_data;
mod histories;
mod checksums;
mod promotion;
mod minority;
mod roles;
mod replace;
