//! Checks that other users cannot read secrets and private keys.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use bellwether::Config;
use bellwether::config::{SecretSource, refused_secret_mode};
use bellwether_message::{KeyId, KeyRing};

use super::finding::{Finding, Verdict};

const GROUP_READ: u32 = 0o040;
const WHY: &str = "anyone with the cluster secret can join the mesh; anyone with the TLS key can pose as the node";

/// Checks where the cluster secret is stored.
pub(super) fn check(source: Option<&SecretSource>) -> Finding {
    const CHECK: &str = "secret";
    match source {
        None => Finding::ok(
            CHECK,
            "these settings have none: a node with them has no mesh. If its service sets SECRET_KEY_BASE_FILE, set it \
             here, too",
        ),
        Some(SecretSource::Value(_)) => Finding::ok(CHECK, "it is in SECRET_KEY_BASE"),
        Some(SecretSource::File(file)) => check_file(CHECK, file),
    }
}

/// The ID of the key that a node signs with. It shows whether two nodes have the same secret.
pub(super) fn signing_key(config: &Config) -> Option<KeyId> {
    let keyring = KeyRing::new(&config.cluster, config.secrets.iter()).ok()?;
    keyring.ids().next()
}

/// Checks the permissions of a file that holds a secret.
pub(super) fn check_file(check: &'static str, file: &Path) -> Finding {
    match std::fs::metadata(file) {
        Ok(metadata) => evaluate(check, file, metadata.mode() & 0o7777),
        Err(err) => {
            let found = format!("the mode of {} cannot be read: {err}", file.display());
            let advice = "name a file that the node's user can read";
            Finding::new(check, Verdict::Critical, found)
                .why("the node cannot start without it")
                .advice(advice)
        }
    }
}

fn evaluate(check: &'static str, file: &Path, mode: u32) -> Finding {
    let refused = refused_secret_mode(file);
    let file = file.display();
    let found = format!("{file} has mode {mode:04o}");
    if mode & refused != 0 {
        let advice = format!("`chmod 0600 {file}`, and replace the secret if others may have read it");
        return Finding::new(check, Verdict::Critical, found).why(WHY).advice(advice);
    }
    match mode & GROUP_READ {
        0 => Finding::ok(check, found),
        _ => Finding::ok(check, format!("{found}: its group may read it")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_that_others_can_read_is_critical() {
        for (mode, verdict) in [
            (0o600, Verdict::Ok),
            (0o400, Verdict::Ok),
            (0o440, Verdict::Ok),
            (0o460, Verdict::Critical),
            (0o604, Verdict::Critical),
            (0o644, Verdict::Critical),
        ] {
            assert_eq!(evaluate("secret", Path::new("s"), mode).verdict, verdict, "{mode:o}");
        }
    }

    #[test]
    fn the_mode_of_a_file_is_reported_without_its_content() {
        use std::os::unix::fs::PermissionsExt;

        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "s3cret").unwrap();
        std::fs::set_permissions(file.path(), std::fs::Permissions::from_mode(0o644)).unwrap();
        let finding = check(Some(&SecretSource::File(file.path().to_owned())));
        assert_eq!(finding.verdict, Verdict::Critical);
        assert!(finding.found.contains("mode 0644"), "{finding:?}");
        assert!(!format!("{finding:?}").contains("s3cret"), "{finding:?}");
        assert_eq!(
            check_file("secret", Path::new("/nowhere/secret")).verdict,
            Verdict::Critical
        );
    }
}
