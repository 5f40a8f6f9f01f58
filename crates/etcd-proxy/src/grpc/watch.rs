//! Serves many watchers from few watches at the members.

mod event_log;
mod member_watch;
mod group;
mod ready_set;
pub(crate) mod watcher;
pub(crate) mod call;
