//! Tests what machines run against what is named for them [keep-what-runs] [install-what-was-booted].

use super::*;
use ichor_crds::{BootImage, TalosClusterSpec, TalosMachine};
use serde_json::{Value, json};

const ISCSI: &str = "customization:\n  systemExtensions:\n    officialExtensions: [siderolabs/iscsi-tools, siderolabs/util-linux-tools]\n";
const BOARD: &str = "overlay: {image: siderolabs/sbc-raspberrypi, name: rpi_generic}";
const ARGUMENTS: &str = "customization: {extraKernelArgs: [noapic, nolapic]}";
const STOCK: &str = "ghcr.io/siderolabs/installer:v1.13.9";

fn id(text: &str) -> String {
    Schematic::parse(text).expect("a schematic").id()
}

/// Replaces the names of schematics in a text with their IDs, and `F/` with the public factory.
fn expand(text: &str) -> String {
    let names = [
        ("ISCSI", ISCSI),
        ("BOARD", BOARD),
        ("ARGUMENTS", ARGUMENTS),
        ("EMPTY", "{}"),
    ];
    let text = text.replace("F/", "factory.talos.dev/");
    names
        .into_iter()
        .fold(text, |text, (name, it)| text.replace(name, &id(it)))
}

/// Returns the image that these words describe.
fn running(words: &str) -> BootImage {
    let mut image = BootImage {
        platform: Some("metal".to_owned()),
        secure_boot: Some(false),
        ..BootImage::default()
    };
    for word in words.split(' ') {
        let text = match word {
            "iscsi" => Some(ISCSI),
            "board" => Some(BOARD),
            "arguments" => Some(ARGUMENTS),
            "empty" => Some("{}"),
            _ => None,
        };
        match (word, text) {
            (_, Some(text)) => {
                (image.schematic, image.definition) = (Some(id(text)), Some(text.to_owned()));
            }
            ("secret", _) => image.definition = None,
            ("nocloud", _) => image.platform = Some(word.to_owned()),
            ("signed", _) => image.secure_boot = Some(true),
            ("zfs", _) => image.extensions.push(word.to_owned()),
            _ => assert_eq!(word, "stock"),
        }
    }
    image
}

/// Returns a cluster that names an image, a schematic, or nothing.
fn cluster(named: &str) -> TalosClusterSpec {
    let mut spec = json!({
        "endpoint": "https://10.5.0.1:6443", "talosVersion": "v1.13.9", "kubernetesVersion": "v1.35.1",
        "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
    });
    match named {
        "" => {}
        text if text.contains(": ") => spec["schematic"] = json!(text),
        image => spec["installImage"] = json!(expand(image)),
    }
    serde_json::from_value(spec).expect("a spec")
}

/// An adopted machine, and the spec of its cluster.
struct Case {
    machine: TalosMachine,
    cluster: TalosClusterSpec,
}

impl Case {
    /// Ichor sees the machine for the first time.
    fn new(runs: &str, named: &str, configured: &str) -> Self {
        let machine = json!({
            "metadata": {"name": "a"}, "spec": {"approval": "Approved", "adopted": true, "identity": {"uuid": "a"}},
            "status": {"talosVersion": "v1.13.9", "bootID": "1", "runningImage": running(runs)},
        });
        let machine = serde_json::from_value(machine).expect("a machine");
        let mut case = Self {
            machine,
            cluster: cluster(named),
        };
        case.observe(&expand(configured));
        case
    }

    fn observe(&mut self, configured: &str) {
        let text = format!("machine: {{install: {{image: '{configured}'}}}}");
        let install = crate::config::install_settings::InstallSettings::of(&text).expect("YAML");
        update_record(&mut self.machine, &self.cluster, &install);
    }

    fn edit(&mut self, named: &str) {
        self.cluster = cluster(named);
        self.observe(STOCK);
    }

    /// Ichor has installed an image on an earlier boot.
    fn install(&mut self, image: &str, runs: &str) {
        let status = self.machine.status.get_or_insert_default();
        let record = json!({"image": expand(image), "bootID": "0"});
        status.installation = serde_json::from_value(record).expect("a record");
        status.running_image = Some(Box::new(running(runs)));
        self.observe(STOCK);
    }

    fn runs(&self) -> &BootImage {
        let status = self.machine.status.as_ref();
        status
            .and_then(|it| it.running_image.as_ref())
            .expect("an image")
    }

    fn upgrade(&self, image: Option<&str>) -> Upgrade {
        let image = image.map(expand);
        Upgrade::new("v1.13.10", image.as_deref(), &self.machine, &self.cluster)
            .expect("an upgrade")
    }

    /// Checks the repository of the installer, or words of the refusal after `!`.
    #[track_caller]
    fn check(&self, image: Option<&str>, want: &str) {
        let found = self.upgrade(image).choose(self.runs()).map(|it| it.image);
        let is_right = match want.strip_prefix('!') {
            Some(words) => found.as_ref().is_err_and(|why| why.contains(words)),
            None => found == Ok(format!("{}:v1.13.10", expand(want))),
        };
        assert!(
            is_right,
            "{:?} with {:?} {image:?}: {found:?} instead of {want}",
            self.runs(),
            self.cluster.install_image
        );
    }

    fn difference(&self) -> String {
        self.upgrade(None)
            .difference(self.runs())
            .unwrap_or_default()
    }
}

/// Each row has the installer if the specs have always named the image, and if a person has just asked for it.
#[test]
fn a_machine_loses_something_only_on_request() {
    let (stock, private) = ("ghcr.io/siderolabs/installer", "r.example/own");
    for (runs, named, unasked, asked) in [
        ("stock", STOCK, stock, stock),
        ("empty", STOCK, stock, stock),
        ("board", STOCK, "F/metal-installer/BOARD", stock),
        ("iscsi", STOCK, "F/metal-installer/ISCSI", stock),
        ("arguments", STOCK, "F/metal-installer/ARGUMENTS", stock),
        ("iscsi secret", STOCK, "F/metal-installer/ISCSI", stock),
        ("zfs", STOCK, "!would drop its extensions (zfs)", stock),
        (
            "empty",
            "F/metal-installer/ISCSI",
            "F/metal-installer/ISCSI",
            "F/metal-installer/ISCSI",
        ),
        (
            "board",
            "F/metal-installer/ISCSI",
            "F/metal-installer/BOARD",
            "F/metal-installer/ISCSI",
        ),
        (
            "board",
            "m.example/f/installer/ISCSI",
            "m.example/f/metal-installer/BOARD",
            "m.example/f/installer/ISCSI",
        ),
        ("stock", private, private, private),
        ("iscsi", private, "F/metal-installer/ISCSI", private),
        (
            "iscsi nocloud",
            "F/installer/ISCSI",
            "F/nocloud-installer/ISCSI",
            "F/nocloud-installer/ISCSI",
        ),
        (
            "iscsi nocloud",
            "F/metal-installer/ISCSI",
            "F/nocloud-installer/ISCSI",
            "F/metal-installer/ISCSI",
        ),
        ("empty nocloud", STOCK, "F/nocloud-installer/EMPTY", stock),
        (
            "empty signed",
            STOCK,
            "F/metal-installer-secureboot/EMPTY",
            "!Secure Boot",
        ),
        (
            "iscsi signed",
            "F/metal-installer/ISCSI",
            "F/metal-installer-secureboot/ISCSI",
            "!Secure Boot",
        ),
        ("stock signed", STOCK, "!Secure Boot", "!Secure Boot"),
        (
            "empty signed",
            private,
            "F/metal-installer-secureboot/EMPTY",
            private,
        ),
    ] {
        let mut case = Case::new(runs, named, STOCK);
        case.check(None, unasked);
        let untagged = named.trim_end_matches(":v1.13.9");
        case.check(Some(untagged), asked);
        case.edit(&format!("{untagged}:v1.13.10"));
        case.check(None, unasked);

        let mut case = Case::new(runs, "", STOCK);
        case.edit(named);
        case.check(None, asked);
    }
}

#[test]
fn a_schematic_gets_the_platform_and_the_variant_of_the_machine() {
    let mut case = Case::new("board nocloud signed", ISCSI, STOCK);
    case.check(None, "F/nocloud-installer-secureboot/BOARD");
    assert!(
        case.difference().contains("lacks overlay rpi_generic"),
        "{}",
        case.difference()
    );
    case.edit(ARGUMENTS);
    case.check(None, "F/nocloud-installer-secureboot/ARGUMENTS");
    let (upgrade, image) = (
        case.upgrade(None),
        expand("F/nocloud-installer-secureboot/ARGUMENTS"),
    );
    assert_eq!(
        upgrade.changes(&image, case.runs()).join(", "),
        "+kernel argument noapic, +kernel argument nolapic, -overlay rpi_generic"
    );
    assert!(upgrade.registration(&image, case.runs()).is_some());
    assert!(
        upgrade
            .registration(&image, &running("arguments"))
            .is_none()
    );

    // It only adds something.
    let both = format!("{BOARD}\n{ISCSI}");
    Case::new("board", &both, STOCK).check(None, &format!("F/metal-installer/{}", id(&both)));
}

#[test]
fn the_extensions_of_a_running_schematic_are_checked_at_the_factory_of_the_cluster() {
    for (runs, configured, is_checked) in [
        ("iscsi", "F/metal-installer/ISCSI:v1.13.9", true),
        ("iscsi secret", "F/metal-installer/ISCSI:v1.13.9", false),
        ("empty", "F/metal-installer/EMPTY:v1.13.9", false),
        ("stock", STOCK, false),
    ] {
        let case = Case::new(runs, "", configured);
        let checked = case.upgrade(None).schematic_for(case.runs());
        assert_eq!(checked.is_some(), is_checked, "{runs}");
    }
}

#[test]
fn a_request_ends_when_it_is_reverted_or_carried_out() {
    let mut case = Case::new("board", STOCK, STOCK);
    assert!(case.difference().starts_with("upgrades keep the image"));
    case.edit(ISCSI);
    assert!(case.difference().contains("an upgrade of Talos installs"));
    assert!(!case.upgrade(None).is_reached("v1.13.10", case.runs()));
    case.edit(STOCK);
    case.check(None, "F/metal-installer/BOARD");
    assert!(case.upgrade(None).is_reached("v1.13.10", case.runs()));

    case.edit(ISCSI);
    case.install("F/metal-installer/ISCSI:v1.13.9", "iscsi");
    assert_eq!(case.difference(), "");
    // The image of a command stays, in its registry.
    case.install("r.example/metal-installer/BOARD:v1.13.9", "board");
    case.check(None, "r.example/metal-installer/BOARD");
    case.install("r.example/own:v1.13.9", "zfs");
    case.check(None, "r.example/own");
    // It has fallen back from the next upgrade.
    case.install("r.example/own:v1.13.10", "zfs");
    case.check(None, "r.example/own");
    // Somebody has used talosctl.
    case.install("r.example/own:v1.13.9", "board");
    case.check(None, "F/metal-installer/BOARD");
}

#[test]
fn another_schematic_in_a_spec_is_no_request_for_its_platform() {
    let mut case = Case::new("iscsi nocloud", "F/metal-installer/ISCSI", STOCK);
    case.edit("F/metal-installer/ARGUMENTS");
    case.check(None, "F/nocloud-installer/ARGUMENTS");
}

#[test]
fn another_factory_is_no_request_and_signs_with_another_key() {
    for (runs, want) in [
        ("iscsi", "f.example/metal-installer/ISCSI"),
        ("board", "F/metal-installer/BOARD"),
        ("iscsi signed", "F/metal-installer-secureboot/ISCSI"),
    ] {
        let mut case = Case::new(runs, ISCSI, STOCK);
        case.cluster.image_factory = Some("https://f.example".to_owned());
        case.observe(STOCK);
        assert!(!case.upgrade(None).is_requested(), "{runs}");
        case.check(None, want);
    }

    let mut case = Case::new("iscsi signed", "F/metal-installer-secureboot/ISCSI", STOCK);
    let status = case.machine.status.get_or_insert_default();
    status.running_image.get_or_insert_default().factory = Some("f.example".to_owned());
    case.check(None, "f.example/metal-installer-secureboot/ISCSI");
}

#[test]
fn an_image_in_a_patch_gives_only_its_registry() {
    for (runs, configured, want, is_reported) in [
        (
            "board",
            "mirror.invalid/metal-installer/ISCSI:v1.13.9",
            "mirror.invalid/metal-installer/BOARD",
            true,
        ),
        (
            "empty",
            "mirror.invalid/metal-installer/ISCSI:v1.13.9",
            "mirror.invalid/metal-installer/EMPTY",
            true,
        ),
        (
            "iscsi",
            "mirror.invalid/metal-installer/ISCSI:v1.13.9",
            "mirror.invalid/metal-installer/ISCSI",
            false,
        ),
        (
            "stock",
            "mirror.invalid/siderolabs/installer:v1.13.9",
            "mirror.invalid/siderolabs/installer",
            false,
        ),
        ("iscsi", STOCK, "F/metal-installer/ISCSI", false),
        (
            "stock",
            "r.example/own:v1",
            "!installed from r.example/own:v1",
            false,
        ),
    ] {
        let case = Case::new(runs, "", configured);
        case.check(None, want);
        assert_eq!(
            !case.difference().is_empty(),
            is_reported,
            "{runs} {configured}"
        );
    }
}

#[test]
fn an_image_gets_the_tag_of_the_version() {
    let (same, new) = (Some(""), Some(":v1.14.3"));
    for (suffix, in_request, in_spec) in [
        ("", new, new),
        (":v1.14.3", same, same),
        (":v1.13.9", None, new),
        (":v1.14.3@sha256:ab", same, same),
        (":v1.13.9@sha256:ab", None, None),
        ("@sha256:ab", same, None),
        (":latest", same, None),
        (":v1.14.3-nvidia", same, same),
        (":v1.13.9-nvidia", None, None),
        (":v1.14.0-rc.1", None, new),
        (":v1.14.3-rc.1", None, new),
    ] {
        let name = |suffix: &str| format!("r.example:5000/installer{suffix}");
        let want = |it: Option<&str>| it.map(|it| name(if it.is_empty() { suffix } else { it }));
        let image = name(suffix);
        let image = Installer::parse(&image);
        assert_eq!(
            image.for_version("v1.14.3").ok(),
            want(in_request),
            "{suffix}"
        );
        assert_eq!(image.at_version("v1.14.3").ok(), want(in_spec), "{suffix}");
    }
}

#[test]
#[rustfmt::skip]
fn a_first_installation_names_the_extensions_that_it_would_remove() {
    use KeepExtensions::{EditPatch, NameImage, SetImage};
    let only_iscsi = "customization: {systemExtensions: {officialExtensions: [siderolabs/iscsi-tools]}}";
    let both = "iscsi-tools util-linux-tools";
    let booted_image = || SetImage(expand("F/metal-installer/ISCSI:v1.13.9"));
    let mirrored_image = SetImage(expand("r.example/metal-installer/ISCSI:v1.13.9"));
    // Columns: what the machine has booted, the image of the cluster, of the machine and of a
    // patch, and the expected loss.
    for (booted, named, own, patched, want) in [
        ("iscsi", "", None, None, None),
        ("iscsi", ISCSI, None, None, None),
        ("iscsi", STOCK, None, None, None),
        ("iscsi", "F/metal-installer/ISCSI", None, None, None),
        ("empty", ISCSI, None, None, None),
        ("arguments", ISCSI, None, None, None),
        ("iscsi", only_iscsi, None, None, Some(("util-linux-tools", true, booted_image()))),
        ("iscsi", "r.example/metal-installer/EMPTY", None, None, Some((both, true, mirrored_image))),
        ("iscsi", "F/metal-installer/ARGUMENTS", None, None, Some((both, false, booted_image()))),
        ("iscsi", "r.example/own", None, None, Some((both, false, booted_image()))),
        ("zfs", "r.example/own", None, None, None),
        ("zfs", ISCSI, None, None, Some(("zfs", true, NameImage))),
        ("iscsi", ARGUMENTS, Some("r.example/own"), None, None),
        ("iscsi", ARGUMENTS, None, Some("F/metal-installer/ISCSI"), None),
        ("iscsi", ISCSI, Some("r.example/own"), Some("F/metal-installer/EMPTY"), Some((both, true, EditPatch))),
    ] {
        let machine = json!({
            "metadata": {"name": "a"}, "status": {"hardware": {"bootImage": running(booted)}},
            "spec": {"approval": "Pending", "identity": {"uuid": "a"}, "install": {"disk": "/dev/sda", "image": own}},
        });
        let machine = serde_json::from_value(machine).expect("a machine");
        let lost = LostExtensions::of(&machine, &cluster(named), patched.map(expand).as_deref());
        let found = lost.map(|lost| (lost.names.join(" "), lost.is_certain, lost.remedy));
        let want = want.map(|(names, is_certain, remedy)| (names.to_owned(), is_certain, remedy));
        assert_eq!(found, want, "{booted} {named} {own:?} {patched:?}");
    }
}

#[test]
fn a_first_installation_keeps_platform_and_signature_and_has_a_version() {
    for (booted, named, want) in [
        ("empty", "r.example/own", Ok("r.example/own:v1.13.9")),
        ("empty", STOCK, Ok(STOCK)),
        ("iscsi", STOCK, Ok("F/metal-installer/ISCSI:v1.13.9")),
        (
            "empty nocloud",
            STOCK,
            Ok("F/nocloud-installer/EMPTY:v1.13.9"),
        ),
        (
            "empty nocloud",
            "F/installer/ISCSI",
            Ok("F/nocloud-installer/ISCSI:v1.13.9"),
        ),
        (
            "empty signed",
            ISCSI,
            Ok("F/metal-installer-secureboot/ISCSI:v1.13.9"),
        ),
        ("board", ISCSI, Err("overlay rpi_generic")),
        ("board", BOARD, Ok("F/metal-installer/BOARD:v1.13.9")),
        ("empty signed", STOCK, Err("Secure Boot")),
        (
            "empty signed",
            "F/metal-installer/ISCSI",
            Err("Secure Boot"),
        ),
    ] {
        let hardware =
            serde_json::from_value(json!({"bootImage": running(booted)})).expect("hardware");
        let cluster = cluster(named);
        let source = Source::of_cluster(&cluster).expect("a source");
        let found = first_installer(source.as_ref(), &hardware, "v1.13.2", &cluster, None);
        match want {
            Ok(image) => assert_eq!(found, Ok(Some(expand(image))), "{booted} {named}"),
            Err(words) => assert!(
                found.is_err_and(|why| why.contains(words)),
                "{booted} {named}"
            ),
        }
        // A patch is used as it is, or refused.
        assert_eq!(check_first(STOCK, &hardware).is_ok(), booted == "empty");
        let signed = expand("F/metal-installer-secureboot/ISCSI:v1.13.9");
        assert_eq!(
            check_first(&signed, &hardware).is_err(),
            booted.contains("nocloud")
        );
        assert!(check_first("r.example/own", &hardware).is_err_and(|why| why.contains("no tag")));
    }
}

#[test]
fn the_id_of_a_schematic_is_that_of_the_image_factory() {
    for (text, want) in [
        ("{}", EMPTY_SCHEMATIC),
        ("customization:", EMPTY_SCHEMATIC),
        (
            "customization: {extraKernelArgs: [], systemExtensions: {}}",
            EMPTY_SCHEMATIC,
        ),
        (
            ARGUMENTS,
            "9cba8e32753f91a16c1837ab8abf356af021706ef284aef07380780177d9a06c",
        ),
        (
            ISCSI,
            "613e1592b2da41ae5e265e8789429f22e121aab91cb4deb6bc3c0b6262961245",
        ),
        (
            BOARD,
            "ee21ef4a5ef808a9b7484cc0dda0f25075021691c8c09a276591eedb638ea1f9",
        ),
        (
            "customization: {secureboot: {includeWellKnownCertificates: true}}",
            "fa8e05f142a851d3ee568eb0a8e5841eaf6b0ebc8df9a63df16ac5ed2c04f3e6",
        ),
        (
            "customization: {diskImage: {sectorSize: 4096}}",
            "92833e9ddd9bb9e11b2464fa5525429f01866306d52ebd882ee08d7918f6d1ea",
        ),
    ] {
        assert_eq!(id(text), want, "{text}");
        let saved = format!("\u{feff}# from Git\n---\n{text}\n---\n").replace('\n', "\r\n");
        assert_eq!(id(&saved), want, "{saved}");
    }
}

/// Go's YAML library has written this text.
#[test]
fn a_schematic_has_the_quotes_of_the_image_factory() {
    let text = include_str!("schematic/quoted.yaml");
    assert_eq!(Schematic::parse(text).expect("a schematic").text(), text);
}

#[test]
fn a_wrong_or_secret_schematic_is_refused_without_its_values() {
    for (text, want) in [
        ("# hunter2", "one document"),
        ("customization: {}\n---\nowner: hunter2", "one document"),
        ("customization: [hunter2", "not valid YAML"),
        (
            "customization: {extensions: [hunter2]}",
            "unknown field `extensions`",
        ),
        ("customization: {extraKernelArgs: hunter2}", "wrong type"),
        (
            "customization:\n  systemExtensions:\n    officialExtensions:\n      # - a/hunter2\n",
            "nothing below officialExtensions",
        ),
        (
            "customization:\n  systemExtensions:\n    officialExtensions:\n      - a/b\n        - a/hunter2\n",
            "in item 1",
        ),
        (
            "customization: {systemExtensions: {officialExtensions: [a/b, 'a/hunter2:v1']}}",
            "in item 2",
        ),
        (
            "customization: {systemExtensions: {officialExtensions: [a/hunter2\u{a0}]}}",
            "in item 1",
        ),
        (
            "customization: {embeddedMachineConfiguration: hunter2}",
            "an embedded configuration",
        ),
        (
            "customization: {meta: [{key: 10, value: hunter2}]}",
            "META values",
        ),
        (
            "customization: {extraKernelArgs: ['siderolink.api=https://a.example?jointoken=hunter2']}",
            "may be secret",
        ),
        (
            "customization: {extraKernelArgs: [talos.config.inline=hunter2]}",
            "may be secret",
        ),
        (
            "customization: {extraKernelArgs: ['proxy=http://a:hunter2@b.example']}",
            "may be secret",
        ),
    ] {
        let why = Schematic::parse(text).expect_err(text);
        assert!(why.contains(want) && !why.contains("hunter2"), "{why}");
    }
}

/// Returns the installer of a machine without Secure Boot on metal, after these changes of its image.
fn chosen(changes: &Value, booted: &str, is_installed: bool) -> Result<Option<String>, String> {
    let mut image = json!({"platform": "metal", "secureBoot": false});
    for (key, value) in changes.as_object().into_iter().flatten() {
        image[key] = value.clone();
    }
    let disks = json!([{"path": "/dev/sda", "system": is_installed}]);
    let hardware = json!({"bootImage": image, "disks": disks});
    let cluster = json!({
        "endpoint": "https://10.5.0.1:6443", "talosVersion": "v1.9.6", "kubernetesVersion": "v1.32.1",
        "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle", "bootstrap": true,
    });
    let hardware = serde_json::from_value(hardware).expect("hardware");
    let cluster = serde_json::from_value(cluster).expect("a spec");
    first_installer(None, &hardware, booted, &cluster, None)
}

/// [install-what-was-booted]
#[test]
fn the_installer_is_that_of_the_booted_image() {
    let stock = format!("factory.talos.dev/metal-installer/{EMPTY_SCHEMATIC}:v1.14.0");
    for (image, booted, want) in [
        (json!({}), "v1.14.0", Some(stock.as_str())),
        // Talos has a default.
        (json!({}), "v1.13.9", None),
        (json!({"platform": "container"}), "v1.14.0", None),
        (
            json!({"schematic": "a1", "extensions": ["iscsi-tools"]}),
            "v1.13.9",
            Some("factory.talos.dev/metal-installer/a1:v1.13.9"),
        ),
        (
            json!({"schematic": "a1", "secureBoot": true, "platform": "equinixMetal", "factory": "f.example:8443"}),
            "v1.14.0-rc.1",
            Some("f.example:8443/equinixmetal-installer-secureboot/a1:v1.14.0-rc.1"),
        ),
        (
            json!({"schematic": "a1", "secureBoot": true}),
            "",
            Some("factory.talos.dev/installer-secureboot/a1:v1.9.6"),
        ),
    ] {
        let want = Ok(want.map(str::to_owned));
        assert_eq!(chosen(&image, booted, false), want, "{image} {booted}");
        assert_eq!(chosen(&image, booted, true), Ok(None), "{image} {booted}");
    }
}

#[test]
fn an_installer_is_not_guessed() {
    for (image, want) in [
        (json!({"secureBoot": true}), "signing keys"),
        (json!({"extensions": ["zfs"]}), "its extensions (zfs)"),
        (json!({"secureBoot": null}), "whether it uses Secure Boot"),
        (json!({"platform": null}), "its platform"),
        (json!({"schematic": "a1/../b"}), "not a valid name"),
    ] {
        let why = chosen(&image, "v1.14.0", false).expect_err(want);
        assert!(why.contains(want), "{why}");
        assert_eq!(chosen(&image, "v1.14.0", true), Ok(None), "{image}");
    }
}
