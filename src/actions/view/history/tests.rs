//! Tests of the entries of a history.
