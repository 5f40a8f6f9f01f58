//! What an operator sees of a member, and does to it.

mod log_reader;
mod outages;
mod single_member;
mod response_headers;
mod auth_log;
mod life_cycle;
mod stalled_log;
