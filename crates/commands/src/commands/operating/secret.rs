//! `bellwether secret`: generates cluster secrets.

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::{Args, Subcommand};
use rand::TryRng;
use rand::rngs::SysRng;

use crate::failure::Failure;
use crate::output;

/// Size of a secret. 384 bits are more than any key derived from it, and make 64 characters of text.
const SECRET_BYTES: usize = 48;

/// Generate the secret that all nodes of a mesh share
#[derive(Debug, Args)]
pub(crate) struct Secret {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print a new random secret, and nothing else
    New,
}

impl Secret {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let Action::New = self.action;
        output::print(random()?)
    }
}

/// Generates a secret as text: base64url without padding, so that it never needs quotes.
pub(crate) fn random() -> Result<String, Failure> {
    Ok(URL_SAFE_NO_PAD.encode(random_bytes::<SECRET_BYTES>()?))
}

pub(crate) fn random_bytes<const BYTES: usize>() -> Result<[u8; BYTES], Failure> {
    let mut bytes = [0; BYTES];
    SysRng
        .try_fill_bytes(&mut bytes)
        .context("cannot get random bytes from the system")?;
    Ok(bytes)
}
