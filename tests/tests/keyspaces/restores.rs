//! One tenant is restored or migrated while the others go on.
