//! Logs users in, and decides which credentials a call uses for the API server.

use connectrpc::ConnectError;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use sha2::{Digest as _, Sha256};
use std::sync::{Mutex, PoisonError};

/// The header in which oauth2-proxy passes an access token.
const FORWARDED_TOKEN: &str = "x-forwarded-access-token";

/// How users log in.
pub enum Login {
    /// Each call carries the user's own token for the API server.
    Token,
    /// The user opens a one-time link, and then acts with the kubeconfig of the server.
    Link(Link),
}

/// The secrets of one-time links.
pub struct Link {
    /// The code of the link that has not been used yet.
    code: Mutex<String>,
    /// The token that a browser receives for a code, and then sends with each call.
    token: String,
    /// Shows a new code to the user.
    announce: Box<dyn Fn(&str) + Send + Sync>,
}

impl Login {
    /// Creates a login with one-time links. `announce` is called with the code of the first link,
    /// and with a new code each time a link is used.
    pub(crate) fn link(announce: impl Fn(&str) + Send + Sync + 'static) -> Self {
        let code = random_secret();
        announce(&code);
        Self::Link(Link {
            code: Mutex::new(code),
            token: random_secret(),
            announce: Box::new(announce),
        })
    }

    /// Exchanges the code of a link for a token.
    pub(super) fn redeem(&self, given: &str) -> Result<String, ConnectError> {
        if let Self::Link(link) = self {
            let mut code = link.code.lock().unwrap_or_else(PoisonError::into_inner);
            if matches_secret(given, &code) {
                *code = random_secret();
                (link.announce)(&code);
                return Ok(link.token.clone());
            }
        }
        Err(self.unauthenticated("This link was already used, or is from an earlier start."))
    }

    /// Returns the `Authorization` header for the API server, or `None` to use the kubeconfig.
    /// Fails if the user is not signed in.
    pub(super) fn authorization(
        &self,
        headers: &HeaderMap,
    ) -> Result<Option<HeaderValue>, ConnectError> {
        let text = |name: &str| headers.get(name)?.to_str().ok();
        let bearer = text(AUTHORIZATION.as_str())
            .and_then(|header| header.split_once(' '))
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .map(|(_, token)| token);
        let token = bearer
            .or(text(FORWARDED_TOKEN))
            .map(str::trim)
            .filter(|token| !token.is_empty());
        match (self, token) {
            (Self::Link(link), Some(token)) if matches_secret(token, &link.token) => Ok(None),
            (Self::Token, Some(token))
                if let Ok(mut value) = HeaderValue::try_from(format!("Bearer {token}")) =>
            {
                value.set_sensitive(true);
                Ok(Some(value))
            }
            _ => Err(self.unauthenticated("You are not signed in.")),
        }
    }

    fn unauthenticated(&self, why: &str) -> ConnectError {
        ConnectError::unauthenticated(match self {
            Self::Link(_) => format!("{why} Open the last link that ichor ui has printed."),
            Self::Token => format!("{why} Use a token that the Kubernetes API server accepts."),
        })
    }
}

fn random_secret() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Compares the hashes instead of the texts, so that the timing reveals nothing about the secret.
fn matches_secret(given: &str, secret: &str) -> bool {
    Sha256::digest(given) == Sha256::digest(secret)
}
