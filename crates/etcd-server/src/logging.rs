//! Logging in etcd's formats, for programs that embed a member.

pub use etcd_logging::{FATAL, init, init_stderr};
