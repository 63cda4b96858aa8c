//! Tests of the merges.
