//! The tables of the folders in `core/src` and `src` give the order of their layers. A folder
//! imports only from the rows below its own.

use super::cycles::{Name, imports, modules, origin};
use super::read;
use anyhow::{Context as _, Result};
use ichor_ground::ensure_eq;
use ichor_ground::paths::workspace;
use std::collections::{BTreeMap, BTreeSet};

/// The sources of a crate, and the table of their layers.
struct Layers {
    modules: BTreeMap<Name, String>,
    /// The row of each folder, counted from the top.
    rows: BTreeMap<String, usize>,
}

impl Layers {
    /// Reads the sources in `src`, and their table in `page`.
    fn read(src: &str, page: &str) -> Result<Self> {
        let text = read(page)?;
        let header = format!("| folder in `{src}` |");
        let (_, table) = text
            .split_once(&header)
            .with_context(|| format!("{page} has no table that begins with {header}"))?;
        let first_cells = table
            .lines()
            .skip(2)
            .map_while(|line| line.split('|').nth(1));
        let mut rows = BTreeMap::new();
        for (row, cell) in first_cells.enumerate() {
            for folder in cell.split('`').skip(1).step_by(2) {
                rows.insert(folder.trim_end_matches('/').to_owned(), row);
            }
        }
        Ok(Self {
            modules: modules(&workspace().join(src))?,
            rows,
        })
    }

    /// Returns everything in which the sources and the table disagree.
    fn violations(&self) -> Vec<String> {
        let mut found = BTreeSet::new();
        for folder in self.rows.keys() {
            if !self.modules.contains_key(std::slice::from_ref(folder)) {
                found.insert(format!("{folder} does not exist"));
            }
        }
        let imports: BTreeMap<_, _> = self
            .modules
            .iter()
            .map(|(module, source)| (module.clone(), imports(module, source)))
            .collect();
        for (module, names) in &imports {
            // The root of the crate is above all layers.
            let Some(folder) = module.first() else {
                continue;
            };
            let Some(row) = self.rows.get(folder) else {
                found.insert(format!("the table lacks {folder}"));
                continue;
            };
            for target in names
                .iter()
                .filter_map(|name| origin(&imports, name)?.first())
            {
                if target != folder && self.rows.get(target).is_some_and(|other| other <= row) {
                    found.insert(format!(
                        "{} imports {target}, which is not below it",
                        module.join("::")
                    ));
                }
            }
        }
        found.into_iter().collect()
    }
}

#[test]
fn a_folder_imports_only_from_the_rows_below_it() -> Result<()> {
    for (src, page) in [
        ("core/src", ".github/CONTRIBUTING.md"),
        ("src", "docs/architecture.md"),
    ] {
        let violations = Layers::read(src, page)?.violations();
        anyhow::ensure!(
            violations.is_empty(),
            "{src} and its table in {page} disagree: {violations:#?}"
        );
    }
    Ok(())
}

#[test]
fn an_import_from_above_and_a_stale_table_are_reported() -> Result<()> {
    let mut layers = Layers::read("src", "docs/architecture.md")?;
    layers.modules.insert(
        vec!["controller".to_owned()],
        "use crate::actions::text;".to_owned(),
    );
    layers.modules.insert(vec!["new".to_owned()], String::new());
    layers.rows.insert("old".to_owned(), 0);
    ensure_eq!(
        layers.violations(),
        [
            "controller imports actions, which is not below it",
            "old does not exist",
            "the table lacks new"
        ]
    );
    Ok(())
}
