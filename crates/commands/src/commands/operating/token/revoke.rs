//! `bellwether token revoke`: adds a token to the list of revoked tokens.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::Context;
use bellwether::config::Layer;
use bellwether_access::{Claims, Revoked, TOKEN_PREFIX, TokenId};
use bellwether_store::replace_private_file;
use clap::Args;

use super::read_token_arg;
use crate::failure::{Failure, print_stderr};
use crate::output;
use crate::settings::SERVICE_CONFIG;

/// Mode of a new list. All users may read it, since nodes run as other users and IDs are not secret.
const MODE: u32 = 0o644;

/// Add a token to a node's list of revoked tokens; once that node has read it, all nodes refuse it
#[derive(Debug, Args)]
pub(super) struct Revoke {
    /// Token, its ID or a sign-in link, or `-` to read it from standard input
    #[arg(value_name = "ID|TOKEN", allow_hyphen_values = true)]
    given: String,
    /// List of revoked tokens: the file that `access.revoked_tokens` names in the node's configuration
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
}

impl Revoke {
    /// Adds the token, unless the list has it already, and prints its ID.
    pub(super) fn run(self) -> Result<(), Failure> {
        let token = read_token_arg(&self.given)?;
        let (id, remark) = match token.starts_with(TOKEN_PREFIX) {
            true => {
                let claims = Claims::read_unverified(&token).map_err(Failure::usage)?;
                (claims.id, format!("  # {}", claims.name.escape_debug()))
            }
            false => (token.parse::<TokenId>().map_err(Failure::usage)?, String::new()),
        };
        let context = || format!("cannot add the token to {}", self.file.display());
        append(&self.file, id, &remark).with_context(context)?;
        if is_unread(&self.file, Path::new(SERVICE_CONFIG)) {
            let file = self.file.display();
            print_stderr(format_args!(
                "warning: `access.revoked_tokens` in {SERVICE_CONFIG} does not name {file}: the token stays valid until a node reads that file"
            ));
        }
        output::print(id.to_string())
    }
}

/// Whether a node with this configuration does not read the list. False if the host has no such node.
fn is_unread(list: &Path, config: &Path) -> bool {
    Layer::read(config).is_ok_and(|layer| {
        let named = layer.access.and_then(|access| access.revoked_tokens);
        named.and_then(|named| fs::canonicalize(named).ok()) != fs::canonicalize(list).ok()
    })
}

/// Appends an ID by replacing the file atomically: a node that reads it meanwhile gets the old list or the new one.
fn append(file: &Path, id: TokenId, remark: &str) -> anyhow::Result<()> {
    // Replace the target of a symbolic link, not the link itself.
    let file = &match fs::canonicalize(file) {
        Ok(file) => file,
        Err(err) if err.kind() == ErrorKind::NotFound => file.to_owned(),
        Err(err) => return Err(err.into()),
    };
    let folder = match file.parent() {
        Some(folder) if folder != Path::new("") => folder,
        _ => Path::new("."),
    };
    // Of two commands at once, the second must see the additions of the first. Not every file system has locks.
    let _locked = fs::File::open(folder).inspect(|opened| drop(opened.lock()));
    let (text, old) = match fs::read(file) {
        Ok(text) => (text, Some(fs::metadata(file)?)),
        Err(err) if err.kind() == ErrorKind::NotFound => (Vec::new(), None),
        Err(err) => return Err(err.into()),
    };
    // Written as UTF-8, whatever it was before.
    let mut text = Revoked::text_of(&text).into_owned();
    let (revoked, err) = Revoked::parse(&text);
    match err {
        // A typing error on another line must not keep a token valid.
        Some(err) if !revoked.is_empty() => print_stderr(format_args!("warning: {}: {err}", file.display())),
        Some(err) => return Err(err.into()),
        None => {}
    }
    if revoked.contains(&id) {
        return Ok(());
    }
    if !text.is_empty() && !text.ends_with(b"\n") {
        text.push(b'\n');
    }
    text.extend(format!("{id}{remark}\n").into_bytes());
    replace_private_file(file, &text, |new| {
        if let Some(old) = &old {
            // This user may not be allowed to change the owner. Then nodes can still read the file by its mode, or its
            // owner sees their error.
            let _ = fchown(new, Some(old.uid()), Some(old.gid()));
        }
        let mode = old.as_ref().map_or(MODE, |old| old.mode() & 0o7777);
        new.set_permissions(fs::Permissions::from_mode(mode))
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_appended_once_and_the_rest_of_the_list_is_preserved() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("revoked");
        let [one, other] = [[1; 8], [2; 8]].map(TokenId::new);
        append(&file, one, "  # web").unwrap();
        fs::write(&file, format!("# ours\n{one}  # web")).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        append(&file, other, "").unwrap();
        append(&file, one, "").unwrap();
        let text = fs::read_to_string(&file).unwrap();
        assert_eq!(text, format!("# ours\n{one}  # web\n{other}\n"));
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o640);
        assert_eq!(
            fs::read_dir(folder.path()).unwrap().count(),
            1,
            "nothing is left behind"
        );
    }

    #[test]
    fn an_invalid_line_does_not_prevent_a_revocation() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("revoked");
        let [one, other] = [[1; 8], [2; 8]].map(TokenId::new);
        fs::write(&file, [format!("{one} # J").as_bytes(), b"\xF6rg\r\nabc"].concat()).unwrap();
        append(&file, other, "").unwrap();
        let text = fs::read(&file).unwrap();
        assert!(text.ends_with(format!("rg\r\nabc\n{other}\n").as_bytes()), "{text:?}");
        let (revoked, _) = Revoked::parse(&text);
        assert!(revoked.contains(&one) && revoked.contains(&other));
    }

    #[test]
    fn a_list_in_two_encodings_becomes_one_in_utf_8() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("revoked");
        let [one, other, new] = [[1; 8], [2; 8], [3; 8]].map(TokenId::new);
        let utf16 = format!("\u{FEFF}{one}\r\n");
        let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&file, [&utf16[..], format!("{other}\n").as_bytes()].concat()).unwrap();
        append(&file, new, "").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), format!("{one}\r\n{other}\n{new}\n"));
    }

    #[test]
    fn a_list_that_the_node_of_the_host_does_not_name_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let [list, typo, config] = ["revoked", "revokd", "node.toml"].map(|name| folder.path().join(name));
        for file in [&list, &typo] {
            fs::write(file, "").unwrap();
        }
        assert!(!is_unread(&list, &config));
        fs::write(&config, "[access]").unwrap();
        assert!(is_unread(&list, &config));
        fs::write(&config, format!("[access]\nrevoked_tokens = {list:?}")).unwrap();
        assert!(!is_unread(&list, &config) && is_unread(&typo, &config));
    }

    #[test]
    fn a_file_that_is_not_a_list_is_not_changed() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("notes");
        fs::write(&file, "dear diary\n").unwrap();
        assert!(append(&file, TokenId::new([1; 8]), "").is_err());
        assert_eq!(fs::read_to_string(&file).unwrap(), "dear diary\n");
    }
}
