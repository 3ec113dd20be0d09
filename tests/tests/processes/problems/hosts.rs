//! Scenes with faults of a host: its disk, its clock and its files.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::{PermissionsExt, symlink};

use bellwether_tests::SmallDisk;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use super::clients::Clients;
use super::driver::check;
use super::faulty_host::FaultyHost;
use super::files::damage;
use super::stage::Stage;

const DISK_BYTES: usize = 40 * 1024 * 1024;

pub(super) async fn disks_fill_up(mut stage: Stage) {
    let Some(disks) = small_disks(&stage, "a b") else {
        return;
    };
    for (name, percent) in [("a", 77), ("b", 91)] {
        fill(&stage, name, percent).unwrap();
        stage.configure(name, "integration.health_broadcast_interval_ms = 2000");
        stage.host(name).command = Box::new(|node| node.variable("BELLWETHER_REPORTERS_HEALTH", "true"));
    }
    stage.join("w a b").await;
    let keys = "resource_warning:a:disk resource_critical:b:disk history_no_room:a";
    check(&mut stage, keys, async |_| enlarge(&disks)).await;
}

pub(super) async fn one_service_fills_the_history(mut stage: Stage) {
    stage.configure("a", &format!("history_bytes = {}", 4 << 20));
    stage.join("w a").await;
    // Packed, this takes 6 MB.
    for _ in 0..250 {
        let noise = String::from_iter((0..3_000).map(|_| format!("{:x}", RandomState::new().hash_one(()))));
        let line = format!("service=shop msg={noise}");
        stage.node("a").client().await.publish("logging", "app", line).await;
    }
    let names_service = |answer: &serde_json::Value| answer.to_string().contains("shop logs most");
    stage.until("w", "/v1/problems", names_service).await;
    check(&mut stage, "history_cut_short:a", async |stage| {
        stage.configure("a", "");
        stage.restart("a").await;
    })
    .await;
}

/// A script stands in for `systemctl`. `deploy/checks/booted-host` has the real program.
pub(super) async fn a_unit_fails_and_a_mount_is_out_of_reach(mut stage: Stage) {
    let (outer, inner) = (stage.data_dir("outer"), stage.data_dir("outer/inner"));
    let Some(_disk) = SmallDisk::mount(&inner, "1m") else {
        return;
    };
    // The path of the mount now leads into a loop, which not even root can follow.
    let cover = SmallDisk::mount(&outer, "1m").unwrap();
    symlink(&inner, &inner).unwrap();
    // This node is not that of the packaged service, so it has no special alert for the shipper.
    let failed = stage.lab.write(
        "failed",
        "bellwether-journal.service loaded failed failed The shipper\n",
    );
    let script = format!(
        "#!/bin/sh\n[ $1 = show ] || exec /bin/cat {failed:?}\necho Id=bellwether-journal.service\necho ActiveState=active\n"
    );
    fs::set_permissions(stage.lab.write("systemctl", &script), PermissionsExt::from_mode(0o755)).unwrap();
    stage.configure(
        "a",
        &format!("integration.health_broadcast_interval_ms = 2000\n[resources.{inner:?}]"),
    );
    let folder = stage.lab.folder().to_owned();
    stage.host("a").command = Box::new(move |node| {
        let node = node.variable("BELLWETHER_REPORTERS_HEALTH", "true");
        node.variable("BELLWETHER_REPORTERS_UNITS", "true")
            .variable("PATH", &folder)
    });
    stage.join("w a").await;
    check(
        &mut stage,
        "unit_failing:a:bellwether-journal.service host_unwatched:a:mounts",
        async |_| {
            fs::write(failed, "").unwrap();
            drop(cover);
        },
    )
    .await;
}

pub(super) async fn disks_are_full_or_read_only(mut stage: Stage) {
    let Some(disks) = small_disks(&stage, "a b c") else {
        return;
    };
    disks[2].remount("ro");
    fill(&stage, "a", 60).unwrap();
    stage.configure("b", "alerting.failed_publications = 1\ndrain_timeout_ms = 1000");
    stage.join("w a b c").await;
    stage
        .run("a", "streams create orders audit orders:* --copies 0 --home a")
        .await;
    fill(&stage, "b", 100).unwrap_err();
    let login = format!("POST /v1/publish/audit/logins {}", "x".repeat(50_000));
    let _publisher = Clients::of(stage.node("b").http()).repeat(&login);
    let keys = "stream_low_space:node:a disk_failing:b not_stored:b:full bus_publications_failed:b:audit
        data_dir_unwritable:c";
    check(&mut stage, keys, async |stage| {
        disks[2].remount("rw");
        enlarge(&disks);
        stage.restart("c").await;
    })
    .await;
}

/// Gives each of these nodes a disk for its data directory. `None` if the scene is skipped.
fn small_disks(stage: &Stage, names: &str) -> Option<Vec<SmallDisk>> {
    let mount = |name| SmallDisk::mount(&stage.data_dir(name), &DISK_BYTES.to_string());
    names.split(' ').map(mount).collect()
}

fn fill(stage: &Stage, name: &str, percent: usize) -> std::io::Result<()> {
    fs::write(
        stage.data_dir(name).join("ballast"),
        vec![0; DISK_BYTES * percent / 100],
    )
}

fn enlarge(disks: &[SmallDisk]) {
    disks.iter().for_each(|disk| disk.remount("size=1g"));
}

pub(super) async fn a_disk_is_slow_and_a_clock_is_wrong(mut stage: Stage) {
    let host = FaultyHost::new(&stage.lab, 20).await;
    let library = host.library.clone();
    stage.host("a").command = Box::new(move |node| node.variable("LD_PRELOAD", &library));
    stage.join("w b a").await;
    let _publisher = Clients::of(stage.node("a").http()).repeat("POST /v1/publish/security/logins ann");
    check(&mut stage, "disk_slow:a clock_drift:a", async |_| host.repair()).await;
}

pub(super) async fn one_is_renamed_and_has_an_old_certificate(mut stage: Stage) {
    let mut former = stage.lab.node("former").start().await;
    former.client().await.publish("audit", "logins", "ann").await;
    former.terminate().await;
    fs::rename(stage.data_dir("former"), stage.data_dir("a")).unwrap();
    install_certificate(&mut stage, 2020);
    stage.start("w a").await;
    check(&mut stage, "former_name:a certificate_expiring:a", async |stage| {
        install_certificate(stage, 3000);
        stage.stop("a").await;
        for instance in ["audit", "alerts", "security"] {
            fs::remove_dir_all(stage.data_dir("a").join(format!("feeds/{instance}/former"))).unwrap();
        }
        stage.start("a").await;
    })
    .await;
}

fn install_certificate(stage: &mut Stage, last_year: i32) {
    let key = KeyPair::generate().unwrap();
    let mut certificate = CertificateParams::new(["localhost".to_owned()]).unwrap();
    certificate.not_after = date_time_ymd(last_year, 12, 31);
    let certificate = stage
        .lab
        .write("tls.pem", &certificate.self_signed(&key).unwrap().pem());
    let key = stage.lab.write("tls.key", &key.serialize_pem());
    stage.configure("a", &format!("tls_certificate = {certificate:?}\ntls_key = {key:?}"));
}

pub(super) async fn files_are_damaged_or_unknown(mut stage: Stage) {
    stage.join("w a").await;
    stage
        .run(
            "a",
            "pub audit logins first\npub audit logins second\npub audit logins third",
        )
        .await;
    stage.stop("a").await;
    let damaged = damage(&stage.data_dir("a").join("feeds/audit"), "second");
    let unknown = damaged.with_file_name("backup.tar");
    fs::write(&unknown, "not a feed").unwrap();
    stage.start("a").await;
    // A node finds damage when it reads the file.
    let _reader = Clients::of(stage.node("a").http()).repeat("GET /v1/subscribe?pattern=audit/logins&from=earliest");
    check(&mut stage, "files_damaged:a files_unknown:a", async |stage| {
        stage.stop("a").await;
        fs::remove_file(damaged).unwrap();
        fs::remove_file(unknown).unwrap();
        stage.join("a").await;
    })
    .await;
}
