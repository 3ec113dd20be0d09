//! Goal: each row of the table of problems is shown everywhere, for as long as its cause lasts. Method: a *scene* brings about
//! the real causes of some rows in a mesh of its own, and later removes them. In between, the [`driver`] checks all rows alike.
//!
//! `PROBLEMS=disk_slow,work_lost` plays only the scenes of these rows.

mod clients;
mod driver;
mod faulty_host;
mod files;
mod hosts;
mod members;
mod mixed;
mod networks;
mod programs;
mod settings;
mod stage;
mod streams;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;
use std::{env, thread};

use bellwether_problems::Kind;
use tokio::runtime::Builder;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use self::stage::Stage;

/// Time from the start of one scene to the next. Nodes that all start at once are overloaded, and then hold back their alerts.
const BETWEEN_STARTS: Duration = Duration::from_secs(3);
/// Scenes that play at once. On a busy machine, further scenes wait.
static PLAYING: Semaphore = Semaphore::const_new(20);
/// The rows whose scenes take longest, and so begin first.
const SLOWEST: [Kind; 15] = {
    use Kind::*;
    [
        StreamCopiesMissing,
        ClockDrift,
        MeshesJoined,
        ZoneSlow,
        MessagesDropped,
        PacketsSmall,
        DiskFailing,
        NodesLost,
        StreamLost,
        BusInstanceUnavailable,
        StreamNoMajority,
        LinkMissing,
        StreamBranched,
        ZoneUnreachable,
        SubscriberAbsent,
    ]
};

type Scene = fn(Stage) -> Pin<Box<dyn Future<Output = ()>>>;

/// The scene of a row, with its name. The driver fails unless the scene shows each of its rows.
fn scene_of(kind: Kind) -> (&'static str, Scene) {
    use Kind::*;

    macro_rules! scene {
        ($function:path) => {
            (stringify!($function), |stage| Box::pin($function(stage)))
        };
    }
    match kind {
        NodeFailure | StreamAway | StreamCopiesMissing => scene!(members::one_is_dead),
        NodeStopped | StreamNoMajority => scene!(members::voters_stay_away),
        NodeCutOff => scene!(members::most_are_dead),
        NodesLost => scene!(members::six_are_dead),
        NodeCrashing | DuplicateNodeId => scene!(members::one_crashes_and_has_a_twin),
        MeshesJoined => scene!(members::one_is_of_another_mesh),
        ServiceUnknown => scene!(members::one_takes_its_service_along),
        ServiceStopped => scene!(members::the_only_host_of_a_service_stays_away),
        NodeNotReady => scene!(members::the_seed_is_away),
        VersionsDiffer => scene!(members::one_is_not_upgraded),
        NodeTooOld => scene!(members::one_is_too_old),
        NatsSubjectsDiffer | NodeSilent | CopiesMissing | StreamUnprotected => scene!(settings::do_not_fit),
        ZoneNotSet => scene!(settings::lack_a_zone),
        StreamVotersCrowded => scene!(settings::have_too_few_domains),
        LinkMissing => scene!(networks::a_pair_is_cut),
        BusInstanceUnavailable | NotChecked => scene!(networks::answers_are_late),
        AddressLost => scene!(networks::an_address_is_gone),
        SingleCarrier => scene!(networks::one_node_carries),
        PacketsSmall => scene!(networks::only_small_packets_pass),
        Restoring => scene!(networks::copies_come_back_slowly),
        ZoneUnreachable | ZoneDuplicateNames => scene!(networks::a_zone_is_dead_and_another_has_a_twin),
        ZonesApart => scene!(networks::two_zones_cannot_meet),
        ZoneSlow => scene!(networks::a_line_is_narrow),
        ResourceWarning | ResourceCritical | HistoryNoRoom => scene!(hosts::disks_fill_up),
        UnitFailing | HostUnwatched => scene!(hosts::a_unit_fails_and_a_mount_is_out_of_reach),
        HistoryCutShort => scene!(hosts::one_service_fills_the_history),
        FilesDamaged | FilesUnknown => scene!(hosts::files_are_damaged_or_unknown),
        DiskFailing | NotStored | BusPublicationsFailed | DataDirUnwritable | StreamLowSpace => {
            scene!(hosts::disks_are_full_or_read_only)
        }
        DiskSlow | ClockDrift => scene!(hosts::a_disk_is_slow_and_a_clock_is_wrong),
        FormerName | CertificateExpiring => scene!(hosts::one_is_renamed_and_has_an_old_certificate),
        SiteCertificateExpiring => scene!(programs::one_shows_an_old_certificate),
        ReloadRefused => scene!(settings::have_a_wrong_key),
        KeysNotLoaded => scene!(settings::change_a_key_file),
        OpenToProxy => scene!(settings::leave_a_node_open_to_a_proxy),
        JournalNotShipped => scene!(programs::the_shipper_is_stopped),
        ClientsLimited => scene!(programs::one_is_refused),
        TokenExpiring => scene!(programs::one_has_an_old_token),
        BusVolumeHigh => scene!(programs::one_floods),
        BusConsumerLagging | BusConsumerDisconnected | MessagesDropped => scene!(programs::read_too_slowly),
        ServiceHealthFailure | MetricCritical | CircuitBreakerOpen | SubscriptionFailed | SubscriberAbsent => {
            scene!(programs::fail)
        }
        ServiceDegraded | SubscriptionDegraded | EndpointHeld | Other => scene!(programs::work_badly),
        MetricWarning | SeriesLimit => scene!(programs::one_reports_too_much),
        ServicesUnrouted => scene!(programs::one_would_page_nobody),
        DeadLetters => scene!(programs::give_up_a_job),
        WorkersAbsent | JobsAtRisk | SpoolFilling | JobsDeleted | WorkLost | ProcessStuck => {
            scene!(programs::leave_jobs_undone)
        }
        EndpointDisabled => scene!(programs::a_receiver_is_gone),
        EndpointFailing => scene!(programs::the_last_on_call_service_goes),
        StreamLost | StreamFailed | StreamDamaged | StreamNearLimit | ProcessHalted => {
            scene!(streams::are_broken_or_full)
        }
        StreamBranched | StreamRenamed => scene!(streams::diverge),
    }
}

/// Scenes wait most of the time, so they overlap. Each has a thread, which it may move to a network of its own.
#[test]
fn each_problem_is_shown_everywhere_for_as_long_as_its_cause_lasts() {
    let mut scenes: BTreeMap<&str, (Scene, Vec<Kind>)> = BTreeMap::new();
    for kind in Kind::ALL {
        let (name, scene) = scene_of(kind);
        scenes.entry(name).or_insert((scene, Vec::new())).1.push(kind);
    }
    if let Ok(names) = env::var("PROBLEMS") {
        let wanted = Vec::from_iter(names.split(',').map(|name| Kind::from_name(name).expect(name)));
        scenes.retain(|_, (_, kinds)| kinds.iter().any(|kind| wanted.contains(kind)));
    }
    let mut scenes = Vec::from_iter(scenes);
    scenes.sort_by_key(|(_, (_, kinds))| SLOWEST.iter().take_while(|slow| !kinds.contains(slow)).count());
    let mut threads = Vec::new();
    for (turn, (name, (scene, kinds))) in (0..).zip(scenes) {
        let play = move || {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                sleep(BETWEEN_STARTS * turn).await;
                let _playing = PLAYING.acquire().await.unwrap();
                scene(Stage::new(kinds)).await;
            });
        };
        threads.push((name, thread::Builder::new().name(name.to_owned()).spawn(play).unwrap()));
    }
    let ended = threads.into_iter().map(|(name, thread)| (name, thread.join()));
    let failed = Vec::from_iter(ended.filter_map(|(name, result)| result.is_err().then_some(name)));
    assert!(failed.is_empty(), "these scenes have failed: {failed:?}");
}
