//! Goal: what users have stored with any release opens whole. Method: nodes start on data directories that the releases have
//! written, and must show what the releases have shown. [The README](stored/README.md) describes the archives.

mod archive;
mod asking;
mod hosts;
mod node;
mod work;

use self::archive::Archive;

/// Declares a test for each archive, and the list of their versions.
macro_rules! archives {
    ($($test:ident: $version:literal,)*) => {
        const VERSIONS: &[&str] = &[$($version),*];
        $(
            #[tokio::test]
            async fn $test() {
                open($version).await;
            }
        )*
    };
}

archives! {
    the_data_of_0_1_0_opens: "0.1.0",
    the_data_of_0_2_0_opens: "0.2.0",
    the_data_of_0_3_0_opens: "0.3.0",
    the_data_of_0_4_0_opens: "0.4.0",
    the_data_of_0_5_0_opens: "0.5.0",
    the_data_of_0_6_0_opens: "0.6.0",
    the_data_of_0_7_0_opens: "0.7.0",
    the_data_of_0_8_0_opens: "0.8.0",
    the_data_of_0_9_0_opens: "0.9.0",
}

async fn open(version: &str) {
    let archive = Archive::unpack(version).await;
    node::check_data_directory(&archive).await;
    if archive.has("backup") {
        node::check_backup(&archive).await;
    }
    hosts::check(&archive).await;
}

#[test]
fn each_release_has_an_archive() {
    let releases = include_str!("../../../scripts/releases.txt").lines();
    for release in releases.filter(|line| !line.starts_with('#')) {
        let (version, _) = release.split_once(' ').unwrap();
        assert!(
            VERSIONS.contains(&version),
            "stored/README.md says how to add {version}"
        );
    }
}
