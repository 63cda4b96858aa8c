//! The integration tests of this crate. They are one program, which is linked once.

mod schema;
mod yaml_is_current;
