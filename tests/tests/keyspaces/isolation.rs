//! No request reaches a neighbour's key or lease.
