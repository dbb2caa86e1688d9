//! Clusters with nodes of different releases, and internal topics.
