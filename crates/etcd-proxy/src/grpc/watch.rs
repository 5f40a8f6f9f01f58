//! Serves many watchers from few watches at the members.

mod encoded_events;
mod event_log;
mod member_call;
mod read_barrier;
mod shared_call;
mod restore_check;
mod future_watcher;
mod member_watch;
mod group;
mod ready_set;
pub(crate) mod watcher;
pub(crate) mod call;
