//! Tests for every kind.

mod caches;
mod copies;
mod lookups;
mod manifest;
mod rendered;
