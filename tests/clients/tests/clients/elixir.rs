//! Runs the checks of the Elixir package, `crates/client/elixir`. Its tests start their own nodes.

use std::path::Path;

use bellwether_tests::program::shell;

use crate::program::{installed, is_installed_from_conda, target};

#[tokio::test]
async fn the_package_is_formatted_has_no_warnings_and_passes_its_tests() {
    if !is_installed_from_conda("elixir") {
        return;
    }
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/client/elixir");
    for task in [
        "format --check-formatted",
        "compile --force --warnings-as-errors",
        "test --warnings-as-errors",
    ] {
        let mut mix = shell(&format!(r#"PATH="$ELIXIR:$PATH" exec mix {task}"#));
        mix.current_dir(&package).env("ELIXIR", installed().join("elixir/bin"));
        mix.env("MIX_ENV", "test")
            .env("MIX_BUILD_ROOT", target().join("elixir"));
        // Idle schedulers would otherwise spin, on cores that other tests need.
        mix.env("ELIXIR_ERL_OPTIONS", "+fnu +sbwt none +sbwtdcpu none +sbwtdio none");
        let status = mix.kill_on_drop(true).status().await.expect("sh is installed");
        assert!(status.success(), "mix {task}: {status}");
    }
}
