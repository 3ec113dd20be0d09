use std::fs;
use std::os::unix::fs::PermissionsExt;

use tempfile::NamedTempFile;

use super::*;
use crate::tests::is_like;

const FIRST: &str = "first-secret-of-the-cluster-0123456789";
const SECOND: &str = "second-secret-of-the-cluster-123456789";

/// A secret file for its owner alone, which is removed on drop.
struct SecretFile(NamedTempFile);

impl SecretFile {
    fn new(text: impl AsRef<[u8]>) -> Self {
        let file = NamedTempFile::new().unwrap();
        fs::write(&file, text).unwrap();
        Self(file)
    }

    fn set_mode(&self, mode: u32) {
        fs::set_permissions(&self.0, fs::Permissions::from_mode(mode)).unwrap();
    }

    fn read(&self) -> Result<Secrets, ConfigError> {
        Secrets::read(self.0.path())
    }
}

fn texts(secrets: &Secrets) -> Vec<&str> {
    secrets.iter().map(|secret| str::from_utf8(secret).unwrap()).collect()
}

fn load(value: &str) -> Result<Secrets, ConfigError> {
    let source = SecretSource::Value(Zeroizing::new(value.as_bytes().to_vec()));
    Secrets::load(&source, &Origin::Variable("SECRET_KEY_BASE".to_owned()))
}

/// Checks the error message, in which `…` stands for any text, and that neither it nor `Debug` shows `secret`.
#[track_caller]
fn assert_refused(refused: Result<Secrets, ConfigError>, secret: &str, expected: &str) {
    let error = refused.unwrap_err();
    let message = error.to_string();
    assert!(is_like(&message, expected), "expected: {expected}\nfound:    {message}");
    assert!(!format!("{message} {error:?}").contains(secret), "{message}");
}

#[test]
fn a_file_holds_one_secret_per_line_and_the_first_stays_first() {
    let file = SecretFile::new(format!("# made in May\n\n{FIRST} \t\r\n{SECOND}\n{FIRST}\n"));
    assert_eq!(texts(&file.read().unwrap()), [FIRST, SECOND]);
    assert_eq!(texts(&Secrets::new([FIRST, SECOND]).unwrap()), [FIRST, SECOND]);
    assert!(Secrets::new(Vec::<Vec<u8>>::new()).unwrap().is_empty());
}

#[test]
fn a_secret_is_the_same_however_it_was_saved() {
    let text = format!("# made in May\r\n {FIRST}\r\n{SECOND}");
    let marked = format!("\u{FEFF}{text}");
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), marked.as_bytes(), &utf16] {
        assert_eq!(texts(&SecretFile::new(bytes).read().unwrap()), [FIRST, SECOND]);
    }
    assert_eq!(texts(&load(&format!("{FIRST}\r\n")).unwrap()), [FIRST]);
}

#[test]
fn utf_16_without_a_mark_gives_no_key_but_a_binary_secret_does() {
    // With the umlaut, the line is not UTF-8, like a binary secret.
    for text in [FIRST.to_owned(), format!("{FIRST}ü")] {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let file = SecretFile::new(Vec::from_iter(text.encode_utf16().flat_map(order)));
            assert_refused(file.read(), FIRST, "…:1: the text has a NUL byte…save it as UTF-8");
        }
    }
    let binary = Vec::from_iter((0..32_u8).map(|n| n * 8));
    let secrets = SecretFile::new(&binary).read().unwrap();
    assert!(secrets.iter().eq([&binary[..]]));
}

/// Values of the variable, and texts of a file, with ` | ` for a line break. `SECRET` stands for a valid secret.
#[test]
fn an_invalid_secret_is_refused_with_the_remedy_and_not_shown() {
    let refused = |case: &str, load: fn(&str) -> Result<Secrets, ConfigError>| {
        let (given, expected) = case.split_once(" => ").unwrap();
        let given = given.replace("SECRET", FIRST).replace("SHORT", &FIRST[..31]);
        assert_refused(load(&given.replace(" | ", "\n")), &FIRST[..31], expected);
    };
    for case in [
        " => SECRET_KEY_BASE: the secret is empty; make one with `bellwether secret new`",
        " |  => SECRET_KEY_BASE: the secret is empty…",
        "SHORT => SECRET_KEY_BASE: the secret has 31 bytes, at least 32 are needed; make one with `bellwether secret new`",
        "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx => …repeats a single character…`bellwether secret new`…",
        "SECRET | SECRET => SECRET_KEY_BASE has several lines…SECRET_KEY_BASE_FILE…",
        "\"SECRET\" => SECRET_KEY_BASE: …is in quotes…",
        "export NAME=SECRET => SECRET_KEY_BASE: …write the secret alone…",
    ] {
        refused(case, load);
    }
    for case in [
        "SECRET | \"SECRET\" => …:2: …is in quotes…",
        "SECRET | export NAME=SECRET => …:2: …write the secret alone…",
        "# current | SECRET | SHORT => …:3: the secret has 31 bytes…",
        "# nothing yet |  => …has no secret in it…`bellwether secret new`…",
    ] {
        refused(case, |text| SecretFile::new(text).read());
    }
    assert_refused(
        Secrets::new(["short"]),
        "short,",
        "in the program: the secret has 5 bytes…",
    );
    assert_eq!(load(&FIRST[..32]).unwrap().len(), 1);
}

#[test]
fn a_file_of_the_maximum_size_is_read_and_a_larger_one_refused() {
    let comment = format!("{FIRST}\n#{}", "-".repeat(SECRET_FILE_BYTES_MAX - FIRST.len() - 2));
    assert_eq!(SecretFile::new(&comment).read().unwrap().len(), 1);
    let too_large = SecretFile::new(format!("{comment}-")).read();
    assert_refused(too_large, FIRST, "…more than 65536 bytes…");
}

#[test]
fn a_file_that_others_may_read_or_change_is_refused_with_its_mode() {
    let file = SecretFile::new(FIRST);
    for mode in [0o604, 0o602, 0o601, 0o620, 0o644, 0o660, 0o666] {
        file.set_mode(mode);
        let remedy = format!("…has mode {mode:04o}…`chmod 600 {}`…", file.0.path().display());
        assert_refused(file.read(), FIRST, &remedy);
    }
    // 0440 is the mode of systemd's LoadCredential and of container secrets.
    for mode in [0o400, 0o440, 0o600, 0o640, 0o700] {
        file.set_mode(mode);
        assert_eq!(file.read().unwrap().len(), 1, "{mode:o}");
    }
}

#[test]
fn only_docker_may_deliver_a_secret_that_all_can_read() {
    let is_refused = |file: &str, mode: u32| mode & refused_secret_mode(Path::new(file)) != 0;
    assert!(!is_refused("/run/secrets/bellwether", 0o444));
    assert!(is_refused("/run/secrets/bellwether", 0o446) && is_refused("/run/secrets/bellwether", 0o464));
    assert!(is_refused("/run/secrets-of-all/bellwether", 0o444) && is_refused("/etc/secret", 0o444));
}

#[test]
fn a_missing_file_is_named_unless_its_path_looks_like_a_secret() {
    let path = "/nowhere/at/all/in/this/file/system";
    let error = Secrets::read(Path::new(path)).unwrap_err();
    assert_eq!(error.to_string(), format!("cannot read the secret file {path}"));
    assert!(std::error::Error::source(&error).is_some());
    for secret in [
        "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0",
        "c2VjcmV0/2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0+",
    ] {
        let source = SecretSource::File(secret.into());
        assert!(!format!("{source:?}").contains(secret));
        assert_refused(Secrets::load(&source, &Origin::Program), secret, "…withheld…");
    }
}

#[test]
fn debug_shows_nothing_of_a_secret() {
    let secrets = Secrets::new([FIRST]).unwrap();
    assert_eq!(format!("{secrets:?}"), "[redacted]");
    let source = SecretSource::Value(Zeroizing::new(FIRST.as_bytes().to_vec()));
    assert_eq!(format!("{source:?}"), "Value([redacted])");
}
