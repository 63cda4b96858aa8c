//! Installer images: which of them exist, and which a machine has pulled.

use sha2::{Digest, Sha256};
use tonic::Status;

use super::slots::Release;
use crate::factory;
use crate::proto::machine::{ContainerDriver, ContainerdInstance};

/// An installer image.
#[derive(Clone, Debug)]
pub struct Image {
    /// The reference with which it was pulled.
    pub reference: String,
    /// The repository with the digest.
    pub pinned: String,
    /// What it installs.
    pub release: Release,
}

impl Image {
    /// Finds an image in its registry. Every image with a version as its tag exists, unless its name contains `missing`.
    pub fn resolve(reference: &str) -> Result<Self, Status> {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"./:@_-[]".contains(&byte);
        if reference.is_empty() || !reference.bytes().all(is_valid) {
            return Err(Status::unknown(format!(
                "failed to parse image reference {reference:?}: invalid reference format"
            )));
        }
        let own_digest = format!("sha256:{}", hex::encode(Sha256::digest(reference)));
        let (name, digest) = reference
            .split_once('@')
            .unwrap_or((reference, &own_digest));
        let (repository, tag) = name.rsplit_once(':').unwrap_or((name, ""));
        let is_schematic =
            |part: &&str| part.len() == 64 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
        let mut release = Release {
            version: tag.to_owned(),
            schematic: repository.split('/').find(is_schematic).map(str::to_owned),
            platform: None,
            built: None,
            kernel_arguments: Vec::new(),
        };
        // From 1.10 on, the kernel arguments are a part of the image.
        if release.minor() >= 10 {
            let mut parts = repository.split('/');
            let named = parts.find_map(|it| it.split_once("-installer"));
            let platform = named.filter(|_| release.schematic.is_some());
            release.platform = Some(platform.map_or("metal", |it| it.0).to_owned());
        }
        let host = repository.split('/').next().unwrap_or_default();
        if let Some(built) = release
            .schematic
            .as_ref()
            .and_then(|id| factory::build(host, id))
        {
            let built = built.map_err(|status| {
                let text = format!("failed to pull image {reference:?}: {status}");
                if status == 404 {
                    Status::not_found(text)
                } else {
                    Status::unknown(text)
                }
            })?;
            release.built = Some((built, format!("http://{host}/")));
        }
        if release.numbers().is_none() || name.contains("missing") {
            return Err(Status::not_found(format!(
                "failed to pull image {reference:?}: failed to resolve reference {reference:?}: {reference}: not found"
            )));
        }
        Ok(Self {
            reference: reference.to_owned(),
            pinned: format!("{repository}@{digest}"),
            release,
        })
    }
}

/// The pulled images of a machine, in each instance and namespace of containerd.
#[derive(Default)]
pub struct Images(Vec<(ContainerdInstance, Image)>);

impl Images {
    /// Pulls an image, unless the store has it.
    pub fn pull(&mut self, store: ContainerdInstance, reference: &str) -> Result<Image, Status> {
        if let Some(image) = self.get(store, reference) {
            return Ok(image);
        }
        let image = Image::resolve(reference)?;
        self.0.push((store, image.clone()));
        Ok(image)
    }

    /// Returns a pulled image by its reference or its digest.
    pub fn get(&self, store: ContainerdInstance, name: &str) -> Option<Image> {
        let images = self.0.iter().filter(|(place, _)| *place == store);
        let mut images = images.map(|(_, image)| image);
        let found = images.find(|image| image.reference == name || image.pinned == name);
        found.cloned()
    }

    /// Forgets what a boot loses. Only the images of the CRI are on a disk, on EPHEMERAL.
    pub(super) fn boot(&mut self, has_ephemeral: bool) {
        self.0
            .retain(|(store, _)| has_ephemeral && store.driver() == ContainerDriver::Cri);
    }
}
