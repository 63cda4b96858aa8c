//! The format of a status.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The value of `status.format` that this release reads and writes.
const CURRENT: i32 = 1;

/// The field `status.format`, and whether the API server has the status in that format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StatusFormat {
    /// The status is new, or was stored in the current format.
    #[default]
    Current,
    /// The status was migrated when it was read, and has yet to be written [migrate-on-read].
    Migrated,
    /// The field is absent. Only the migration sees this value.
    Unmarked,
}

impl StatusFormat {
    pub(crate) fn unmarked() -> Self {
        Self::Unmarked
    }

    /// A skipped default stays out of the schema. Otherwise, the API server would mark every status
    /// as current.
    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde passes a reference"
    )]
    pub(crate) fn is_unmarked(&self) -> bool {
        *self == Self::Unmarked
    }
}

impl Serialize for StatusFormat {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_i32(CURRENT)
    }
}

impl<'de> Deserialize<'de> for StatusFormat {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match i32::deserialize(deserializer)? {
            CURRENT => Ok(Self::Current),
            other => Err(D::Error::custom(format!(
                "this version of Ichor cannot read the status format {other}"
            ))),
        }
    }
}
