//! The released items of `ichor_webhook`.

use ichor_crds::MachineReclaim;
use ichor_webhook::{Access, AccessQuestion, AccessReviewer, Answer, BundleLookup, Cache, Caches, Called, Candidates, Cause, Change,
    ClientAuthorities, ClusterLookup, ClusterSecrets, Denial, DryRun, Facts, FieldError, Findings, Guards, Judged, LiveCluster, LookupError,
    MAX_BODY_BYTES, MUTATE_MACHINERECLAIMS, Metrics, Page, PatchSecretError, Paths, Questions, References, Rule, Seen, Selector, ServeError,
    ServeOptions, Settings, SharedSecrets, Snapshot, TlsError, VALIDATE_MACHINERECLAIMS, Verb, Verdict, Warning, WebhookState,
    check_new_cluster, judge, patch_text, resources, router, serve, serve_plain, server_config};
variants!(Access: Allowed Denied);
fields!(AccessQuestion: group name namespace resource user verb);
variants!(BundleLookup: Defect(0) NoKey NoSecret Sound(cluster_id));
fields!(Called: cluster name);
fields!(Candidates: machines others);
variants!(Cause: Duplicate(0) Forbidden Invalid(0) NotFound(0) Required TooLong TooMany);
variants!(Change<MachineReclaim>: Create(spec) Delete(old) Metadata Spec(spec old status));
methods!(ClientAuthorities: named replace);
variants!(ClusterLookup: Found(0) Missing(existing));
fields!(ClusterSecrets: cluster_id secret);
methods!(ClusterSecrets: shared_with);
variants!(Denial: Forbidden(0) Invalid(0) Unknown(what error));
methods!(Denial: code message reason);
methods!(DryRun: admit create judge);
fields!(Facts<MachineReclaim>: allow_local_addresses annotations applied_annotations caller caller_uid change ichor_namespace name namespace
    old_annotations review);
methods!(Facts<MachineReclaim>: annotates change_of_spec is_annotated is_by_the_controller is_ichors spec status);
fields!(FieldError: cause detail path);
fields!(Findings: backup bundle called cluster cluster_ids clusters machines operations reclaims secret_access secret_type storages
    terminating verb);
methods!(LiveCluster: new);
variants!(LookupError: Deadline Refused(0) TooMany(0) Unreachable Unreadable);
methods!(Metrics: register);
fields!(Page: items next);
variants!(PatchSecretError, ..: File(secret cause) NoKey(0) NoSecret(0) TooLarge(0));
fields!(Paths: mutate validate);
fields!(Questions: backup bundle called cluster clusters machines operations reclaims secret storages terminating used_secret verb);
methods!(Seen<MachineReclaim>: is_whole);
variants!(Selector: All Field(0 1));
variants!(ServeError: Connection(0));
fields!(ServeOptions: drain_timeout handshake_timeout header_timeout idle_timeout max_connections shutdown_grace);
fields!(Settings: allow_local_addresses lookup_deadline namespace request_timeout);
variants!(SharedSecrets: Bundle ClusterId);
fields!(Snapshot<MachineReclaim>: facts findings);
variants!(TlsError: ClientCa(0) Protocol(0));
fields!(Verb: doing name resource role verb);
fields!(Verdict: audit denial warnings);
methods!(dyn AccessReviewer: review);
methods!(dyn Cache<MachineReclaim>: complete_until find);
methods!(dyn References: bundle bundle_defect bundle_with_defect is_terminating list node_system_uuid secret secret_type);
methods!(MachineReclaim: COUNTS_AS KIND PATHS RESOURCE TAKES_LONG audit doubt questions verdict);
const _: fn(String) -> Selector = Selector::name;
const _: fn(String) -> Settings = Settings::new;
const _: [fn(String, String) -> FieldError; 2] = [FieldError::forbidden, FieldError::required];
const _: [fn(String, &str, String) -> FieldError; 3] = [FieldError::duplicate, FieldError::invalid, FieldError::not_found];
fn _with(cache: impl Cache<MachineReclaim> + 'static) -> Caches { Caches::default().with(cache) }
methods!(WebhookState: new);
const _: [fn(String, String) -> FieldError; 2] = [FieldError::too_long, FieldError::too_many];
const _: fn(Settings, Vec<&'static serde_json::Value>) -> DryRun = DryRun::new;
const _: fn(&<MachineReclaim as Judged>::Spec, &<MachineReclaim as Judged>::Status) = |_, _| {};
