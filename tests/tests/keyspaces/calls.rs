//! Each call of a user with a keyspace has that user's keys, and shows neither the prefix nor a neighbour.

mod hosted;
mod sizes;
mod floors;
mod closures;
mod leases;
mod locks;
mod secrecy;
mod relays;
