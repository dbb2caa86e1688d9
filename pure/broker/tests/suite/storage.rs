//! Log directories across restarts: recovery, stale state and stray replicas.
