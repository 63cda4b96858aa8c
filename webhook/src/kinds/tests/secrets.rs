//! A typo does not reveal the password in a patch, whether the patch is new or stored [never-show-secrets] [refuse-likely-typos].

use super::mistyped::{MARK, mistyped};
use crate::stub::{Stub, cluster};
use crate::test_webhook::{TestResponse, create, object, update, with};
use ichor_core::config::configuration::Objects;
use ichor_core::config::patch_text::concealed_from_reader;
use ichor_core::machines::patches::report;
use ichor_crds::{TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{Config, Effect, Secrets};
use jiff::Timestamp;
use proptest::prelude::*;
use serde_json::{Value, json};
use std::fmt::{self, Write as _};
use std::sync::{Arc, Mutex};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_output_has_a_part_of_a_mistyped_password(text in mistyped(), is_secret: bool) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        let log = Log::default();
        let answers = tracing::subscriber::with_default(log.clone(), || {
            runtime.block_on(admit(&text, is_secret))
        });
        let mut output = reconcile(&text, is_secret);
        output.extend(preview(&text, is_secret));
        output.extend(answers.map(|it| format!("{} {:?} {}", it.message, it.warnings, it.audit)));
        output.push(log.0.lock().expect("a log").clone());
        let output = output.join("\n");
        prop_assert!(!output.contains(MARK), "{output}");
    }
}

#[tokio::test]
async fn a_password_with_a_comma_is_refused_unless_it_is_stored() {
    let remedy = "line 1: a key in braces has no value; quote values that contain a comma";
    for is_secret in [false, true] {
        let text = "machine: {env: {PROXY_PASSWORD: green,tiger77}}";
        let [created, updated] = admit(text, is_secret).await;
        created.check(remedy);
        updated.check_warning(remedy);

        let rendered = objects(text, is_secret).render(None, &Secrets::placeholders("a"));
        let rendered = rendered.expect("a configuration");
        let environment = &rendered.documents()[0].value()["machine"]["env"];
        assert_eq!(
            *environment,
            json!({"PROXY_PASSWORD": "green", "tiger77": ""})
        );
        let output = reconcile(text, is_secret).join("\n");
        assert!(output.contains(remedy), "{output}");
        assert!(output.contains("machine.env.(hidden)"), "{output}");
        assert!(!output.contains("tiger77"), "{output}");

        let text = "machine: {registries: {config: {a: {auth: {password: green,tiger77}}}}}";
        let [created, _] = admit(text, is_secret).await;
        created.check(remedy);
        assert!(!created.message.contains("tiger77"), "{}", created.message);
    }
}

#[test]
fn only_a_preview_shows_the_values_of_an_inline_patch() {
    let text = "machine: {kubelet: {extraArgs: {max-pods: 250, password: tiger77}}}";
    for (is_secret, want) in [(false, "250"), (true, "(hidden)")] {
        let shown = preview(text, is_secret).join("\n");
        let line = format!("max-pods: (none) -> {want}");
        assert!(shown.contains(&line), "{shown}");
        assert!(!shown.contains("tiger77"), "{shown}");
        let reported = reconcile(text, is_secret).join("\n");
        assert!(!reported.contains("\"250\""), "{reported}");
    }
}

fn patch(text: &str, is_secret: bool) -> Value {
    let mut spec = json!({"clusterRef": {"name": "prod"}});
    if is_secret {
        spec["secretRef"] = json!({"name": "s"});
    } else {
        spec["patch"] = json!(text);
    }
    object("TalosConfigPatch", "p", spec)
}

/// Returns the answers to a new patch, and to a change of the priority of a stored one.
async fn admit(text: &str, is_secret: bool) -> [TestResponse; 2] {
    let stub = || {
        let data = json!({"patch": k8s_openapi::ByteString(text.into())});
        let mut stub = Stub::default();
        let secret = json!({"metadata": {"name": "s"}, "data": data});
        stub.objects.insert("secrets", vec![secret]);
        stub
    };
    let created = create(stub(), &patch(text, is_secret)).await;
    let changed = with(created.object.clone(), &[("/spec/priority", json!(1))]);
    let updated = update(stub(), &created.object, &changed).await;
    [created, updated]
}

/// The objects of a worker, with the text of the Secret as the controller reads it.
fn objects(text: &str, is_secret: bool) -> Objects {
    let mut patch: TalosConfigPatch =
        serde_json::from_value(patch(text, is_secret)).expect("a patch");
    text.clone_into(&mut patch.spec.patch);
    let machine = json!({"approval": "Approved", "role": "worker", "identity": {"uuid": "a"}, "install": {"disk": "/dev/sda"}});
    // This contract has one document, as JSON patches require.
    let cluster = with(
        cluster("prod"),
        &[("/spec/versionContract", json!("v1.11"))],
    );
    Objects {
        machine: TalosMachine::new("a", serde_json::from_value(machine).expect("a spec")),
        cluster: serde_json::from_value(cluster).expect("a cluster"),
        patches: vec![patch],
        storages: Vec::new(),
    }
}

/// Returns the differences that the author of a patch sees; none if the patch is rejected.
fn preview(text: &str, is_secret: bool) -> Vec<String> {
    let secrets = Secrets::placeholders("a");
    let mut objects = objects(text, is_secret);
    let concealed = concealed_from_reader([&objects.patches[0].spec]);
    let Ok(patched) = objects.render(None, &secrets) else {
        return Vec::new();
    };
    objects.patches.clear();
    let unpatched = objects.render(None, &secrets).expect("a configuration");
    let differences = concealed.diff(&unpatched, &patched);
    differences.iter().map(ToString::to_string).collect()
}

/// Returns what the controller says while a stored patch is rolled out, and while it is taken back.
fn reconcile(text: &str, is_secret: bool) -> Vec<String> {
    let secrets = Secrets::placeholders("a");
    let patched = objects(text, is_secret);
    let unpatched = Objects {
        patches: Vec::new(),
        ..patched.clone()
    };
    let status = report(
        &patched.patches[0],
        Some(&patched.cluster),
        &[],
        Timestamp::UNIX_EPOCH,
    );
    let mut output = vec![format!("{:?}", status.conditions)];
    for (runs, wanted) in [(&unpatched, &patched), (&patched, &unpatched)] {
        let Ok(current) = runs.render(None, &secrets) else {
            continue;
        };
        let current = Config::parse(&current.to_yaml()).expect("a configuration");
        output.push(match wanted.update(&current, &secrets) {
            Ok(update) => {
                let risks: Vec<_> = update.risks.to_accept(Effect::Reboot).collect();
                format!("{:?} {risks:?}", update.differences)
            }
            Err(error) => error.to_string(),
        });
    }
    output
}

/// Collects the fields of all spans and events.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<String>>);

impl tracing::field::Visit for Log {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let mut text = self.0.lock().expect("a log");
        writeln!(text, "{field}={value:?}").expect("memory");
    }
}

impl tracing::Subscriber for Log {
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        span.record(&mut self.clone());
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, values: &Record<'_>) {
        values.record(&mut self.clone());
    }

    fn event(&self, event: &tracing::Event<'_>) {
        event.record(&mut self.clone());
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
