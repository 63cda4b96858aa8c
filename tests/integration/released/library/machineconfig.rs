//! The released items of `ichor_machineconfig`.

use ichor_machineconfig::{Allowed, CONTRACTS, Circumstances, Component, Concealed, Config, DIFFERENCES_MAX, Difference, Document, Effect,
    Error, Finding, Forbidden, Input, Inventory, Keys, NodeChanges, Part, Patch, Protected, RankedPatch, Rejection, RenderError, Running,
    Secrets, SecretsError, Setting, Skipped, Trial, Trust, Typos, UnknownSetting, Weight, argument_number, at_version, contract_of, derive,
    diff, disk_expression, effect, findings, findings_allowing, hidden_texts, image_version, is_in_setting, is_label_key, is_label_value,
    is_same_pem, kubernetes_version, patch_text, protected_changes, render, render_noting, sample, size_in_bytes, size_problem,
    subnet_problems, without_variant};
use ichor_machineconfig::{CRI_FILE, Detail, Encryption, Issuers, MergedField, Secrecy, repeated_customization, repeated_items};
methods!(Allowed: all named);
fields!(Circumstances<'_>: cluster has_hostname may_read_bundle patch);
variants!(Component: ApiServer ControllerManager Kubelet Proxy Scheduler);
methods!(Component: ALL image is_disabled name settings with_image);
methods!(Concealed: HIDDEN add_typos contains details diff for_digest for_preview is_private is_private_field is_stray_key mask message names_credential reveal
    reveal_value with_digests);
methods!(Config: copy_trust documents has_split_format hide_unknown in_order_of is_worker keep_unknown newer_settings parse placed_like
    merged_fields same_meaning set_trust to_yaml trust unknown_kinds unknown_settings with_sorted_lists);
fields!(Detail, ..: difference is_live_since_1_14 note);
methods!(Detail: labelled);
fields!(Difference: current effect path rendered);
methods!(Document: kind name value);
variants!(Effect: Immediate Installation Reboot);
methods!(Encryption: has_identity has_same_keys is_empty key_digests key_names of resources value_hashes);
variants!(Error, ..: BadDelete(path line reason) BadOperation(number) Conflict(one other) ControlCharacter(line) DocumentTwice(document)
    EmptyConfig EmptyPatch EscapedDelete(line) JsonPatchOnDocuments(documents) KeyNotText(line) KeyTwice(line) KeyWithoutValue(line) NoApiVersion(line)
    NoBreakSpace(line) NoKind(line) NotADocument(line) NotYaml(line) NothingToDelete(path) Operation(number path reason) Tag(line)
    TooDeep(line) TooLarge(limit) TooManyDeletes TooManyNodes(line most) UnknownField(path line) UnknownKind(kind line)
    Unmergeable(path reason) WrongType(path line expected));
methods!(Error: line_mut without_names);
fields!(Finding: text weight);
fields!(Forbidden: field remedy);
fields!(Input: cluster machine patches running secrets volumes);
methods!(Inventory: of since value);
methods!(Issuers: are_default digest of replaced_in);
methods!(Keys: bundle_in encryption_hash hash of_bundle of_config protects_data replaced_in);
fields!(MergedField<'_>, ..: document name);
fields!(NodeChanges: kubelet_labels labels taints);
methods!(NodeChanges: problems);
fields!(Part, ..: after before path place);
methods!(Part: parse);
methods!(Patch: apply apply_skipping for_workers parse parse_allowing replacing try_on try_on_sample with_deletions_last);
fields!(Protected, ..: spec);
methods!(Protected: is_api_access is_from_bundle name);
fields!(RankedPatch: name patch priority);
variants!(Rejection: Both(field document documented) ControlPlaneOnly(document));
variants!(RenderError: Config(0) Contract(contract) Machine(field problem) Patch(name error) Volume(volume contract));
fields!(Running: config kubernetes);
variants!(Secrecy, ..: Field(0) Text);
methods!(Secrets: assumed_for encryption has_entries parse placeholders to_yaml with_identity);
variants!(SecretsError: Missing(field) NotPem(field) Unreadable(0));
methods!(Setting: is_deletion is_other_form_of kind looks_secret may_be_secret path secrecy secrecy_in_file value);
fields!(Skipped: patch path);
fields!(Trial, ..: node protected rejections);
methods!(Trial: forbidden protected_changes);
methods!(Trust: has read);
fields!(Trust: accepted issuing);
methods!(Typos: empty_item first first_added of);
fields!(UnknownSetting<'_>: path value);
variants!(Weight: Advice Dependent Incomplete Invalid Lacking Rejected);
const _: fn(Vec<&'static Patch>) -> Concealed = Concealed::of;
fn _try_after(patch: &Patch) -> Option<Result<Trial, Error>> { patch.try_after([patch], "", true) }

mod firewall {
    use ichor_machineconfig::firewall::admits;
}

mod network {
    use ichor_machineconfig::network::{Link, Route, api_server_port, endpoint, hostname, is_link_local, kube_prism_port, links,
        virtual_addresses, virtual_links};
    fields!(Link, ..: addresses dhcp name routes);
    methods!(Link: is_from_spec is_local);
    fields!(Route: destination gateway);
}
