//! Tests of the history of a cluster.
