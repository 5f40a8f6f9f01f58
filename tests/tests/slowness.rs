//! Members serve their clients despite long round trips, slow disks, large requests, and other
//! clients that read nothing.

mod beyond_timeouts;
mod distant_members;
mod large_requests;
mod many_stalled_clients;
mod many_watchers;
mod short_absence;
mod slow_syncs;
mod stalled_clients;
mod stalled_disk;
