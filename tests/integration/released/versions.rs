//! The table of the releases, from which their tests are generated.

/// A released version.
pub struct Version {
    /// Its number, which also names its chart in `charts/`.
    pub number: &'static str,
    /// The commits that were released with this number, the oldest first. Each has a folder in
    /// `stored/`.
    pub commits: &'static [&'static str],
    /// The least number of machines in its recordings that have got a call, and have not carried it
    /// out yet.
    pub sent_calls: usize,
}

/// Defines `VERSIONS`, and the macro `test_each_version!(FUNCTION)`. That macro declares a module
/// with the name of the function, and in it a test for each row.
macro_rules! versions {
    ($($name:ident: $number:literal, $commits:expr, $sent_calls:literal;)+) => {
        /// All released versions, the oldest first.
        pub const VERSIONS: &[Version] = &[
            $(Version { number: $number, commits: &$commits, sent_calls: $sent_calls }),+
        ];

        macro_rules! test_each_version {
            ($function:ident) => {
                mod $function {
                    crate::released::versions::declare_tests!($function, oldest: $($name $number)+);
                }
            };
        }
        pub(crate) use test_each_version;
    };
}

versions! {
    from_0_1_0: "0.1.0", ["92ed3e6", "b93670b1"], 8;
    from_0_2_0: "0.2.0", ["904dacf5"], 12;
    from_0_3_0: "0.3.0", ["d0b98f3f"], 15;
    from_0_4_0: "0.4.0", ["542f3c37"], 17;
    from_0_5_0: "0.5.0", ["cbb338c0"], 2;
    from_0_6_0: "0.6.0", ["11d519a2"], 1;
    from_0_7_0: "0.7.0", ["684ca9d4"], 1;
    from_0_8_0: "0.8.0", ["bbba5e9c"], 1;
    from_0_9_0: "0.9.0", ["6c0c1eae"], 1;
    from_0_10_0: "0.10.0", ["c0df6efe"], 1;
    from_0_11_0: "0.11.0", ["0fd02474"], 2;
    from_0_12_0: "0.12.0", ["49408077"], 2;
}

/// Declares the tests of the rows. Those between the first and the last row are ignored, so that
/// `make test-more` does not get slower with each release.
macro_rules! declare_tests {
    ($function:ident, oldest: $name:ident $number:literal $($later:tt)+) => {
        use crate::released::versions::{Version, declare_tests};
        declare_tests!($function, $name $number);
        declare_tests!($function, $($later)+);
    };
    ($function:ident, $(#[$attribute:meta])? $name:ident $number:literal) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        $(#[$attribute])?
        async fn $name() -> anyhow::Result<()> {
            let version = anyhow::Context::context(Version::find($number), "no such release")?;
            Box::pin(super::$function(version)).await
        }
    };
    ($function:ident, $name:ident $number:literal $($later:tt)+) => {
        declare_tests!($function, #[ignore = "make test-releases"] $name $number);
        declare_tests!($function, $($later)+);
    };
}
pub(crate) use declare_tests;

impl Version {
    /// Returns the released version with this number.
    pub fn find(number: &str) -> Option<&'static Self> {
        VERSIONS.iter().find(|version| version.number == number)
    }

    /// Whether this is the last row of the table.
    pub fn is_newest(&self) -> bool {
        VERSIONS
            .last()
            .is_some_and(|newest| newest.number == self.number)
    }
}

#[test]
fn the_table_is_in_order_and_has_every_recording() -> anyhow::Result<()> {
    // As text, 0.10.0 would come before 0.9.0.
    let numbers: Vec<Vec<u32>> = VERSIONS
        .iter()
        .map(|version| version.number.split('.').map(str::parse).collect())
        .collect::<Result<_, _>>()?;
    anyhow::ensure!(
        numbers.is_sorted(),
        "the newest release must be the last row"
    );
    for folder in std::fs::read_dir(super::data("stored"))? {
        let name = folder?.file_name();
        let mut commits = VERSIONS.iter().flat_map(|version| version.commits);
        anyhow::ensure!(
            commits.any(|commit| name == *commit),
            "no row has the commit {}",
            name.display()
        );
    }
    Ok(())
}
