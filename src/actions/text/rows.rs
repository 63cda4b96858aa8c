//! Facts about an object as rows with a label and a value. The texts may come from a machine that is hostile, so hidden characters are
//! escaped.

use ichor_crds::text::{escape, escape_lines};
use ichor_crds::{MachineIdentity, TalosMachine};

/// One fact about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// A label of one or two words.
    pub label: &'static str,
    /// The values.
    pub values: Values,
}

/// The values of a row. The caller lays them out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Values {
    /// Values that are shown separately, and never wrapped.
    Separate(Vec<String>),
    /// A text of any length.
    Text(String),
    /// The entries of a list.
    List(Vec<String>),
    /// Names with their descriptions.
    Described(Vec<(String, String)>),
}

impl FromIterator<String> for Values {
    fn from_iter<I: IntoIterator<Item = String>>(values: I) -> Self {
        Self::Separate(values.into_iter().collect())
    }
}

/// Creates a row with a short value.
pub fn row(label: &'static str, value: String) -> Row {
    let values = Values::Separate(vec![value]);
    Row { label, values }
}

/// Creates a row with a text.
pub fn paragraph(label: &'static str, text: &str) -> Row {
    let values = Values::Text(escape_lines(text).into_owned());
    Row { label, values }
}

/// Creates a row with a list.
pub fn list(label: &'static str, entries: impl Iterator<Item = String>) -> Row {
    let values = Values::List(entries.collect());
    Row { label, values }
}

/// Returns the text with hidden characters escaped.
pub fn visible(text: &str) -> String {
    escape(text).into_owned()
}

/// Creates the row that identifies a machine.
pub fn machine(machine: &TalosMachine) -> Row {
    let hardware = machine.status.as_ref().and_then(|it| it.hardware.as_ref());
    let board = hardware.map(|it| [&it.manufacturer, &it.product].map(Option::as_deref));
    identity(&machine.spec.identity, board.unwrap_or_default())
}

/// The UUID, described like `Dell PowerEdge R640, serial 5B5RF13`. `board` is the manufacturer and the product.
pub fn identity(identity: &MachineIdentity, board: [Option<&str>; 2]) -> Row {
    let board: Vec<_> = board.into_iter().flatten().map(visible).collect();
    let serial = visible(&identity.serial);
    let serial = (!serial.is_empty()).then(|| format!("serial {serial}"));
    let board = (!board.is_empty()).then(|| board.join(" "));
    let about: Vec<_> = [board, serial].into_iter().flatten().collect();
    let (label, uuid) = ("machine", visible(&identity.uuid));
    if about.is_empty() {
        return row(label, uuid);
    }
    let values = Values::Described(vec![(uuid, about.join(", "))]);
    Row { label, values }
}

/// `/dev/nvme1n1 (1.9 TB, user volume "data")`
pub fn volume(name: &str, size: Option<i64>, description: Option<&str>) -> String {
    let size = size
        .and_then(|bytes| u64::try_from(bytes).ok())
        .map(self::size);
    let about: Vec<_> = [size, description.map(visible)]
        .into_iter()
        .flatten()
        .collect();
    if about.is_empty() {
        return visible(name);
    }
    format!("{} ({})", visible(name), about.join(", "))
}

/// Formats a size like disk vendors: with powers of 1000, and one decimal place below 100.
pub fn size(bytes: u64) -> String {
    let mut unit = 1_u64;
    let mut name = "B";
    for larger in ["kB", "MB", "GB", "TB", "PB"] {
        if bytes / unit < 1000 {
            break;
        }
        unit *= 1000;
        name = larger;
    }
    let (whole, tenths) = (bytes / unit, bytes % unit * 10 / unit);
    if whole >= 100 || tenths == 0 {
        format!("{whole} {name}")
    } else {
        format!("{whole}.{tenths} {name}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_formatted_like_those_of_disk_vendors() {
        for (bytes, want) in [
            (0, "0 B"),
            (999, "999 B"),
            (1_000, "1 kB"),
            (1_550, "1.5 kB"),
            (104_857_600, "104 MB"),
            (1_920_383_410_176, "1.9 TB"),
            (18_000_207_937_536, "18 TB"),
            (u64::MAX, "18446 PB"),
        ] {
            assert_eq!(size(bytes), want, "{bytes}");
        }
    }
}
