//! A tenant's snapshot has only its own keys and leases, and etcd restores it.
