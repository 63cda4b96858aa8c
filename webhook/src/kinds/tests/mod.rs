//! Tests for every kind.

mod authors;
mod blank;
mod caches;
mod copies;
mod lookups;
mod manifest;
mod mistyped;
mod rendered;
mod secrets;
