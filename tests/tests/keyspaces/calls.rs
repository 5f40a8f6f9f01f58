//! Each call of a user with a keyspace uses its own keys, and no response shows the prefix.
