//! Builds a release again when the web page has changed. A debug build reads the page from `web/dist` while it runs.

fn main() {
    println!("cargo::rerun-if-changed=src/build.rs");
    if std::env::var("PROFILE").is_ok_and(|it| it == "release") {
        println!("cargo::rerun-if-changed=web/dist");
    }
}
