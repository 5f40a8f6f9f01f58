//! etcd's etcdctl with this server, and this project's etcdctl with both servers.

mod intended;
mod recorded;
mod shell;
mod export;
mod mirror;
mod parity;
mod scenarios;
mod outages;
mod pasted;
mod users_text;
mod wrong_input;
mod first_process;
