//! Finds out whose credentials a call is sent with.

use connectrpc::ConnectError;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use sha2::{Digest as _, Sha256};
use std::sync::{Mutex, PoisonError};

/// The header in which oauth2-proxy passes an access token.
const FORWARDED: &str = "x-forwarded-access-token";

/// How users log in.
pub enum Login {
    /// Each call has a token for the API server.
    Token,
    /// Whoever opens a one-time link acts with the kubeconfig.
    Link(Link),
}

/// The secrets of one-time links.
pub struct Link {
    code: Mutex<String>,
    token: String,
    announce: Box<dyn Fn(&str) + Send + Sync>,
}

impl Login {
    /// Calls `announce` with the code of the first link, and with a new one whenever a link was used.
    pub fn link(announce: impl Fn(&str) + Send + Sync + 'static) -> Self {
        let code = secret();
        announce(&code);
        Self::Link(Link {
            code: Mutex::new(code),
            token: secret(),
            announce: Box::new(announce),
        })
    }

    /// Exchanges the code of a link for a token.
    pub(super) fn redeem(&self, given: &str) -> Result<String, ConnectError> {
        if let Self::Link(link) = self {
            let mut code = link.code.lock().unwrap_or_else(PoisonError::into_inner);
            if is_same(given, &code) {
                *code = secret();
                (link.announce)(&code);
                return Ok(link.token.clone());
            }
        }
        Err(self.refusal("This link was already used, or is from an earlier start."))
    }

    /// Returns the header for the API server; `None` to use the kubeconfig.
    pub(super) fn authorization(
        &self,
        headers: &HeaderMap,
    ) -> Result<Option<HeaderValue>, ConnectError> {
        let text = |name: &str| headers.get(name)?.to_str().ok();
        let bearer = text(AUTHORIZATION.as_str()).and_then(|it| it.split_once(' '));
        let bearer = bearer
            .filter(|it| it.0.eq_ignore_ascii_case("bearer"))
            .map(|it| it.1);
        let token = bearer
            .or(text(FORWARDED))
            .map(str::trim)
            .filter(|it| !it.is_empty());
        match (self, token) {
            (Self::Link(link), Some(token)) if is_same(token, &link.token) => Ok(None),
            (Self::Token, Some(token))
                if let Ok(mut value) = HeaderValue::try_from(format!("Bearer {token}")) =>
            {
                value.set_sensitive(true);
                Ok(Some(value))
            }
            _ => Err(self.refusal("You are not signed in.")),
        }
    }

    fn refusal(&self, why: &str) -> ConnectError {
        ConnectError::unauthenticated(match self {
            Self::Link(_) => format!("{why} Open the last link that ichor ui has printed."),
            Self::Token => format!("{why} Use a token that the Kubernetes API server accepts."),
        })
    }
}

fn secret() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// The time of the comparison says nothing about the secret.
fn is_same(given: &str, secret: &str) -> bool {
    Sha256::digest(given) == Sha256::digest(secret)
}
