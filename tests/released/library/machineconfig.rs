//! The released items of `ichor_machineconfig`.

use ichor_machineconfig::{CONTRACTS, Circumstances, Component, Concealed, Config, DIFFERENCES_MAX, Difference, Document, Effect, Error,
    Finding, Forbidden, Input, Keys, NodeChanges, Patch, Protected, RankedPatch, Rejection, RenderError, Running, Secrets, SecretsError,
    Setting, Skipped, Trial, Trust, Typos, Weight, at_version, derive, diff, disk_expression, effect, findings, hidden_texts, image_version,
    is_label_key, is_label_value, is_same_pem, kubernetes_version, patch_text, protected_changes, render, render_noting, sample,
    size_in_bytes, size_problem, without_variant};
fields!(Circumstances<'_>: cluster has_hostname may_read_bundle patch);
variants!(Component: ApiServer ControllerManager Kubelet Proxy Scheduler);
methods!(Component: ALL image is_disabled name settings with_image);
methods!(Concealed: HIDDEN add_typos contains diff is_stray_key mask message with_digests);
methods!(Config: copy_trust documents has_split_format keep_unknown parse same_meaning set_trust to_yaml trust unknown_kinds);
fields!(Difference: current effect path rendered);
methods!(Document: kind name value);
variants!(Effect: Immediate Installation Reboot);
variants!(Error: BadDelete BadOperation Conflict ControlCharacter DocumentTwice EmptyConfig EmptyPatch JsonPatchOnDocuments KeyNotText
    KeyTwice KeyWithoutValue NoApiVersion NoBreakSpace NoKind NotADocument NotYaml NothingToDelete Operation Tag TooDeep TooLarge
    TooManyDeletes TooManyNodes UnknownField UnknownKind Unmergeable WrongType);
methods!(Error: without_names);
fields!(Finding: text weight);
fields!(Forbidden: field remedy);
fields!(Input: cluster machine patches running secrets volumes);
methods!(Keys: bundle_in encryption_hash hash of_bundle of_config replaced_in);
fields!(NodeChanges: kubelet_labels labels taints);
methods!(NodeChanges: problems);
methods!(Patch: apply apply_skipping for_workers parse try_on try_on_sample with_deletions_last);
fields!(Protected: spec);
methods!(Protected: is_api_access);
fields!(RankedPatch: name patch priority);
variants!(Rejection: Both ControlPlaneOnly);
variants!(RenderError: Config Contract Machine Patch Volume);
fields!(Running: config kubernetes);
methods!(Secrets: parse placeholders);
variants!(SecretsError: Missing NotPem Unreadable);
methods!(Setting: is_deletion kind may_be_secret path);
fields!(Skipped: patch path);
fields!(Trial: node protected rejections);
methods!(Trial: forbidden protected_changes);
methods!(Trust: has);
fields!(Trust: accepted issuing);
methods!(Typos: first first_added of);
variants!(Weight: Advice Dependent Incomplete Invalid);
const _: fn(Vec<&'static Patch>) -> Concealed = Concealed::of;
fn _try_after(patch: &Patch) -> Option<Result<Trial, Error>> { patch.try_after([patch], "", true) }

mod network {
    use ichor_machineconfig::network::{Link, Route, api_server_port, endpoint, hostname, is_link_local, kube_prism_port, links,
        virtual_addresses, virtual_links};
    fields!(Link: addresses dhcp name routes);
    methods!(Link: is_from_spec is_local);
    fields!(Route: destination gateway);
}
