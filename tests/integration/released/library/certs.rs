//! The released items of `ichor_certs`.

use ichor_certs::{AuthorityError, BundleError, CertificateAuthority, CertificateCache, ClientCertificate, MintError, Role, SecretsBundle};
use ichor_certs::crypto_provider;
variants!(AuthorityError: CertificateMalformed CertificateNotPem Key(0) KeyMismatch KeyUnusable Name NotACertificate(0) NotAnAuthority);
variants!(BundleError: Authority(part defect) Expired(part not_after) MachineConfiguration NoAuthority(0) NoCertificate(0) NoClusterId
    NoKey(0) NotABundle(line) NotBase64(part field) NotYetValid(part not_before));
methods!(CertificateAuthority: certificate_der certificate_pem from_pem key_pem not_after not_before trusted_der trusted_pem);
methods!(CertificateCache: client is_empty len new);
methods!(ClientCertificate: certificate_der certificate_pem is_half_spent key_der key_pem not_after not_before);
variants!(MintError: Bundle(0) Sign(0));
variants!(Role: Admin Reader);
methods!(Role: organization);
methods!(SecretsBundle: ca_expiry check_values cluster_id fingerprint kubernetes_ca os_ca parse validate);

mod access {
    use ichor_certs::access::{Grant, PrivateKey, Signed, Summary, sign};
    fields!(Grant<'_>: life name organization);
    methods!(PrivateKey: for_kubernetes for_talos from_pem matches pem signing_request);
    fields!(Signed: certificate not_after);
    fields!(Summary, ..: not_after organizations);
    methods!(Summary: of);
}

mod authority {
    use ichor_certs::authority::{AuthorityError, CertificateAuthority};
}

mod bundle {
    use ichor_certs::bundle::{BundleError, BundleFingerprint, CaPair, CreateError, Part, SecretsBundle, ValueError, check_values, create};
    methods!(CaPair: authority certificate create is key put_into read);
    variants!(Part: Kubernetes TalosApi);
    variants!(ValueError, ..: File(0) Malformed(field form) Missing(field));
}

mod file {
    use ichor_certs::file::{FileError, MAX_BYTES, decode, read};
    variants!(FileError, ..: Encrypted NotText(line) Pasted(line cause remedy) TooLarge);
}

mod keys {
    use ichor_certs::keys::{KeyError, certificate_pem, certificates, key_pem, private_key};
    variants!(KeyError: Certificate Malformed(0) NotPem UnknownType(0));
}

mod mint {
    use ichor_certs::mint::{BACKDATE, CertificateCache, ClientCertificate, LIFE, MintError, Role, kubernetes_admin, mint_client};
}

mod pinned {
    use ichor_certs::pinned::{Fingerprint, FingerprintError};
    methods!(Fingerprint: of_certificate);
}

mod serving {
    use ichor_certs::serving::{BACKDATE, CA_CERTIFICATE, CA_KEY, CERTIFICATE, FileError, FilePair, Injected, KEY, Lifetimes, LifetimesError,
        Offer, OfferError, Rejection, ServedCertificate, ServingError, ServingSecret, Step, Validity, Wanted, carry_out, plan};
    fields!(FileError: fault path);
    fields!(FilePair: certificate key);
    methods!(FilePair: read);
    fields!(Injected: bundle settled);
    fields!(Lifetimes: authority authority_renew_before leaf leaf_renew_before propagation);
    methods!(Lifetimes: check);
    variants!(LifetimesError: AuthorityRenewedLate LeafOutlivesAuthority NeverSigns NoTimeToPropagate RenewedAtOnce);
    variants!(Offer: Known Served Waits);
    variants!(OfferError: Key(0) KeyKind Mismatch NoCertificate NotAccepted(0));
    variants!(Rejection: Authority Name(0) NoBundle Other Time Unreadable Untrusted Usage);
    methods!(ServedCertificate: is_accepted_by leaf new not_after offer signer_not_after signer_validity validity);
    variants!(ServingError: Authority(0) Make(0) Missing(0) Unreadable(0));
    methods!(ServingSecret: authority ca_bundle certificate_pem from_data key_pem leaf_not_after to_data);
    variants!(Step: AddAuthority DropExpired IssueLeaf Keep MakeAll);
    fields!(Validity: not_after not_before);
    fields!(Wanted: lifetimes names);
}
