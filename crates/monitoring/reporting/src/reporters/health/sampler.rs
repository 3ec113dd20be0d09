//! Samples the host: usage of CPU, memory and disk. In a container with limits, CPU and memory are the container's.

use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bellwether_config::IntegrationSettings;
use bellwether_lock::Mutex;
use procfs_core::parse_pressure_record;
use sysinfo::System;

use super::cgroup::{Cgroups, CpuShare, field, field_in};
use super::file_systems::{FileSystem, FileSystems};
use super::network::Network;
use super::programs::Programs;
use crate::rules::mounts::Mount;
use crate::rules::resources::Resource;

const MOUNTS: &str = "/proc/self/mountinfo";
const INTERFACES: &str = "/proc/net/dev";
/// The figures of the cache of ZFS. A container sees those of its host.
const ZFS_CACHE: &str = "/proc/spl/kstat/zfs/arcstats";
/// How long programs wait for a processor (Pressure Stall Information, proc(5)).
const CPU_PRESSURE: &str = "/proc/pressure/cpu";
const MEMORY_PRESSURE: &str = "/proc/pressure/memory";
/// Shortest pause between two readings of the limit of memory. Each new connection asks for it.
const LIMIT_INTERVAL: Duration = Duration::from_secs(3);

/// One sample of the host or container. Values that could not be read are `None`.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Sample {
    /// Percent of all CPUs since the previous sample.
    pub(super) cpu_usage: Option<f64>,
    /// Memory in bytes.
    pub(super) memory: Option<Size>,
    /// The file system of the data directory, in bytes.
    pub(super) disk: Option<Size>,
    /// Load average of the last minute.
    pub(super) load_avg: Option<f64>,
    /// Duration of the sampling in milliseconds.
    pub(super) took_ms: u64,
    /// Percent of the last five minutes in which programs waited for a processor.
    pub(super) cpu_pressure: Option<f64>,
    /// Percent of the last five minutes in which programs waited for memory.
    pub(super) memory_pressure: Option<f64>,
    /// Everything that has limits. No limit for the load would fit every host.
    pub(super) readings: Vec<Reading>,
    /// The mounts that could not be measured, each with the reason.
    pub(super) unmeasured: Vec<(String, String)>,
    /// Whether a mount that is in neither list is really gone.
    pub(super) has_all_mounts: bool,
    /// Processes that were killed for lack of memory since the previous sample.
    pub(super) memory_kills: u64,
    /// Bytes per second that each interface has received and sent since the previous sample.
    pub(super) traffic: Vec<(String, [f64; 2])>,
}

/// The usage of one resource.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Reading {
    pub(super) resource: Resource,
    pub(super) percent: f64,
    /// The mount point, for space and inodes.
    pub(super) mount: Option<String>,
    /// Whether that is another mount than that of the data directory.
    pub(super) is_further_mount: bool,
    /// Equal for the readings that rise together: see [`Mount::pool`].
    pub(super) pool: Option<String>,
    /// Identifies the measured object, if all nodes on this host measure the same.
    pub(super) observed: Option<String>,
    /// The programs that use most of it, if it is scarce: `postgres 2.1 GiB`.
    pub(super) programs: Vec<String>,
}

/// A total and how much of it is used, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) total: u64,
    pub(super) used: u64,
}

impl Size {
    pub(super) fn new(total: u64, available: u64) -> Option<Self> {
        (total > 0).then(|| Self {
            total,
            used: total.saturating_sub(available),
        })
    }

    fn percent(self) -> f64 {
        round_to_hundredths(self.used as f64 * 100.0 / self.total as f64)
    }
}

impl Sample {
    /// Memory usage in percent.
    pub(super) fn memory_usage(&self) -> Option<f64> {
        self.memory.map(Size::percent)
    }

    /// Disk usage in percent.
    pub(super) fn disk_usage(&self) -> Option<f64> {
        self.disk.map(Size::percent)
    }
}

/// Samples the host repeatedly.
#[derive(Debug)]
pub(super) struct Sampler {
    /// `None` on platforms that `sysinfo` does not support.
    system: Option<System>,
    cgroups: Cgroups,
    /// The container's CPU time at the previous sample.
    last_cpu: Option<(CpuShare, Instant)>,
    file_systems: FileSystems,
    network: Network,
    programs: Programs,
    /// The usage of the processors and of the memory above which the programs are read.
    scarce_above: [f64; 2],
    /// The kernel's count at the previous sample.
    memory_kills: Option<u64>,
    host: Option<String>,
}

impl Sampler {
    /// `directory` is the data directory. CPU usage is measured from now on.
    pub(super) fn new(directory: &Path, settings: &IntegrationSettings) -> Self {
        let mut system = System::new().ok();
        if let Some(system) = &mut system {
            system.refresh_cpu_usage();
        }
        let mut network = Network::default();
        network.rates(&read_to_string(INTERFACES).unwrap_or_default(), Instant::now());
        let cgroups = Cgroups::find(Path::new("/"));
        Self {
            system,
            last_cpu: cgroups.cpu().map(|cpu| (cpu, Instant::now())),
            cgroups,
            file_systems: FileSystems::new(directory, settings),
            network,
            programs: Programs::default(),
            scarce_above: [Resource::Cpu, Resource::Memory].map(|resource| {
                let limits = settings.limits_of(resource.name(), None);
                if limits.enabled { limits.warning } else { f64::INFINITY }
            }),
            memory_kills: None,
            host: boot_id(),
        }
    }

    /// Takes a sample. Blocks while the operating system responds. `alerted` has the mounts with an open alert.
    pub(super) fn sample(&mut self, alerted: &BTreeSet<String>) -> Sample {
        let started = Instant::now();
        let mounts = Mount::all(&std::fs::read(MOUNTS).unwrap_or_default());
        let system = self.system.as_mut();
        let measured = system.map(|system| {
            system.refresh_cpu_usage();
            system.refresh_memory();
            let cpu = (!system.cpus().is_empty()).then(|| f64::from(system.global_cpu_usage()));
            let memory = Size::new(system.total_memory(), system.available_memory());
            (cpu, memory, system.cpus().len())
        });
        let (cpu_usage, memory, host_cpus) = measured.unwrap_or_default();
        let container_cpu = self.container_cpu_usage(host_cpus);
        let is_smaller = |limit: &Size| memory.is_none_or(|host| limit.total < host.total);
        let of_lxc = memory.filter(|_| has_own_meminfo(&mounts));
        let container_memory = self.cgroups.memory().filter(is_smaller).or(of_lxc);
        let of_host = || {
            Some(without_zfs_cache(
                memory?,
                &read_to_string(ZFS_CACHE).unwrap_or_default(),
            ))
        };
        let load = System::load_average().ok().map(|load| load.one);
        let mut sample = Sample {
            cpu_pressure: match container_cpu {
                Some(_) => self.cgroups.cpu_pressure(),
                None => read_to_string(CPU_PRESSURE).ok(),
            }
            .and_then(|text| pressure(&text)),
            memory_pressure: match container_memory {
                Some(_) => self.cgroups.memory_pressure(),
                None => read_to_string(MEMORY_PRESSURE).ok(),
            }
            .and_then(|text| pressure(&text)),
            cpu_usage: container_cpu.or(cpu_usage).map(round_to_hundredths),
            memory: container_memory.or_else(of_host),
            load_avg: load.filter(|load| load.is_finite()),
            has_all_mounts: !mounts.is_empty(),
            memory_kills: self.new_memory_kills(container_memory.is_some()),
            traffic: self
                .network
                .rates(&read_to_string(INTERFACES).unwrap_or_default(), Instant::now()),
            ..Sample::default()
        };
        let cpus = container_cpu
            .and(self.last_cpu)
            .map_or(host_cpus as f64, |(share, _)| share.cpus);
        self.add_cpu_and_memory(&mut sample, cpus, [container_cpu.is_some(), container_memory.is_some()]);
        for file_system in self.file_systems.measure(&mounts, alerted) {
            self.add_file_system(&mut sample, file_system);
        }
        sample.took_ms = started.elapsed().as_millis() as u64;
        sample
    }

    fn add_cpu_and_memory(&mut self, sample: &mut Sample, cpus: f64, is_of_container: [bool; 2]) {
        let usage = [
            (Resource::Cpu, sample.cpu_usage),
            (Resource::Memory, sample.memory_usage()),
        ];
        for (index, (resource, percent)) in usage.into_iter().enumerate() {
            let Some(percent) = percent else { continue };
            let programs = match resource {
                _ if percent <= self.scarce_above[index] => Vec::new(),
                Resource::Cpu => self.programs.busiest(percent * cpus, Instant::now()),
                _ => self.programs.largest(sample.memory.map_or(0, |size| size.used)),
            };
            sample.readings.push(Reading {
                resource,
                percent,
                mount: None,
                is_further_mount: false,
                pool: None,
                observed: self.of_host(resource.name()).filter(|_| !is_of_container[index]),
                programs,
            });
        }
    }

    fn add_file_system(
        &self,
        sample: &mut Sample,
        FileSystem {
            name,
            has_data,
            pool,
            usage,
        }: FileSystem,
    ) {
        let usage = match usage {
            Ok(usage) => usage,
            Err(err) => return sample.unmeasured.push((name, err.to_string())),
        };
        if has_data {
            sample.disk = usage.space_with_reserve;
        }
        for (resource, size) in [(Resource::Disk, usage.space), (Resource::Inodes, usage.inodes)] {
            sample.readings.extend(size.map(|size| Reading {
                resource,
                percent: size.percent(),
                mount: Some(name.clone()),
                is_further_mount: !has_data,
                pool: pool.clone(),
                observed: self.of_host(&format!("{resource} {}", usage.device)),
                programs: Vec::new(),
            }));
        }
    }

    fn of_host(&self, what: &str) -> Option<String> {
        Some(format!("{what} of {}", self.host.as_ref()?))
    }

    fn new_memory_kills(&mut self, is_in_container: bool) -> u64 {
        let of_host = || field(Path::new("/proc/vmstat"), "oom_kill").filter(|_| !is_in_container);
        let count = self.cgroups.memory_kills().or_else(of_host);
        count.map_or(0, |count| {
            count.saturating_sub(self.memory_kills.replace(count).unwrap_or(count))
        })
    }

    fn container_cpu_usage(&mut self, host_cpus: usize) -> Option<f64> {
        let now = (self.cgroups.cpu()?, Instant::now());
        usage_of_share(self.last_cpu.replace(now)?, now, host_cpus)
    }
}

/// Identifies the host until it is started again. Systems other than Linux have no such id; there, the name and the time
/// of the start stand in for it.
fn boot_id() -> Option<String> {
    let stand_in = || Some(format!("{} {}", System::host_name().ok()?, System::boot_time().ok()?));
    bellwether_store::boot_id().or_else(stand_in)
}

/// Percent used of the CPUs that a container may use. `None` if it may use all of the host, or if too little time has
/// passed.
fn usage_of_share(before: (CpuShare, Instant), now: (CpuShare, Instant), host_cpus: usize) -> Option<f64> {
    let cpus = now.0.cpus;
    let available = now.1.saturating_duration_since(before.1).as_secs_f64() * cpus;
    let used = now.0.used.saturating_sub(before.0.used).as_secs_f64();
    let is_limited = cpus < host_cpus as f64;
    // Above 100 after a burst, which may use time saved before.
    (is_limited && available > 0.0).then(|| (used / available * 100.0).min(100.0))
}

/// Percent of the last five minutes in which a program waited: `avg300` in the line `some avg10=0.12 … total=0`.
fn pressure(text: &str) -> Option<f64> {
    // The library's parser of the whole file needs the line `full`, which older kernels do not have for processors.
    let some = text.lines().find(|line| line.starts_with("some "))?;
    Some(round_to_hundredths(parse_pressure_record(some).ok()?.avg300.into()))
}

/// Whether `/proc/meminfo` describes a container, as under LXC.
fn has_own_meminfo(mounts: &[Mount]) -> bool {
    mounts
        .iter()
        .any(|mount| mount.point == Path::new("/proc/meminfo") && mount.kind != "proc")
}

/// Linux counts the cache of ZFS as used, although ZFS shrinks it on demand, down to `c_min`.
fn without_zfs_cache(memory: Size, statistics: &str) -> Size {
    let [size, least] = ["size", "c_min"].map(|name| field_in(statistics, name).unwrap_or_default());
    // A cache that is larger than all used memory belongs to an outer host.
    let used = memory
        .used
        .checked_sub(size.saturating_sub(least))
        .unwrap_or(memory.used);
    Size { used, ..memory }
}

fn round_to_hundredths(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}

/// Bytes of memory that this process may use: the limit of its unit or container, or else the memory of its host. It follows a
/// change of the limit within seconds.
#[doc(hidden)]
pub fn usable_memory() -> Option<u64> {
    static MEMORY: LazyLock<Mutex<UsableMemory>> = LazyLock::new(|| Mutex::new(UsableMemory::new(Path::new("/"))));
    MEMORY.lock().bytes(Instant::now())
}

struct UsableMemory {
    cgroups: Cgroups,
    of_host: Option<u64>,
    of_cgroup: Option<u64>,
    read_at: Option<Instant>,
}

impl UsableMemory {
    fn new(root: &Path) -> Self {
        let of_host = System::new().ok().map(|mut system| {
            system.refresh_memory();
            system.total_memory()
        });
        Self {
            cgroups: Cgroups::find(root),
            of_host,
            of_cgroup: None,
            read_at: None,
        }
    }

    fn bytes(&mut self, now: Instant) -> Option<u64> {
        if self.read_at.is_none_or(|at| now >= at + LIMIT_INTERVAL) {
            (self.of_cgroup, self.read_at) = (self.cgroups.memory_limit().unwrap_or(self.of_cgroup), Some(now));
        }
        [self.of_host, self.of_cgroup]
            .into_iter()
            .flatten()
            .filter(|bytes| *bytes > 0)
            .min()
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{create_dir, create_dir_all, remove_file, write};

    use super::*;

    fn sample(directory: &str) -> Sample {
        Sampler::new(Path::new(directory), &IntegrationSettings::default()).sample(&BTreeSet::new())
    }

    #[test]
    fn usage_of_this_host_is_in_percent() {
        let sample = sample("/nonexistent/folder");
        for percent in [sample.cpu_usage, sample.memory_usage(), sample.disk_usage()] {
            assert!((0.0..=100.0).contains(&percent.unwrap()), "{sample:?}");
        }
        assert!(sample.load_avg.is_some());
    }

    #[test]
    fn usable_memory_follows_its_limit_and_stays_while_that_cannot_be_read() {
        let root = tempfile::tempdir().unwrap();
        let (own, limit) = (root.path().join("proc/self"), root.path().join("memory.max"));
        create_dir_all(&own).unwrap();
        write(own.join("cgroup"), "0::/\n").unwrap();
        write(own.join("mountinfo"), "2 1 0:6 / / rw - cgroup2 cgroup2 rw\n").unwrap();
        let (mut memory, mut now) = (UsableMemory::new(root.path()), Instant::now());
        let of_host = memory.bytes(now);
        let mut read_later = || {
            now += LIMIT_INTERVAL;
            memory.bytes(now)
        };
        for (text, bytes) in [
            ("5000", Some(5000)),
            ("max", of_host),
            ("9000", Some(9000)),
            ("700", Some(700)),
        ] {
            write(&limit, text).unwrap();
            assert_eq!(read_later(), bytes);
        }
        remove_file(&limit).unwrap();
        create_dir(&limit).unwrap();
        assert_eq!(read_later(), Some(700));
    }

    #[test]
    fn nodes_on_one_host_observe_the_same() {
        let observed = || Vec::from_iter(sample("/").readings.into_iter().filter_map(|reading| reading.observed));
        assert_eq!(observed(), observed());
        assert!(observed().iter().any(|observed| observed.starts_with("disk ")));
    }

    #[test]
    fn the_cache_of_zfs_is_free_memory_down_to_its_minimum() {
        let statistics = "name    type data\nc       4    700\nc_min   4    50\nsize    4    650\nl2_size 4    9\n";
        let used = |used, statistics| without_zfs_cache(Size { total: 800, used }, statistics).used;
        assert_eq!(
            [used(750, statistics), used(750, ""), used(300, statistics)],
            [150, 750, 300]
        );
    }

    #[test]
    fn only_a_replaced_meminfo_is_that_of_a_container() {
        let has_own = |kind| {
            has_own_meminfo(&Mount::all(
                format!("2 1 0:6 /meminfo /proc/meminfo ro - {kind} x rw").as_bytes(),
            ))
        };
        assert!(has_own("fuse.lxcfs") && !has_own("proc"));
    }

    #[test]
    fn pressure_is_that_of_the_last_five_minutes() {
        let text = "some avg10=97.22 avg60=48.46 avg300=24.56 total=7482642461\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n";
        assert_eq!(pressure(text), Some(24.56));
        assert_eq!(pressure(text.lines().next().unwrap()), Some(24.56));
        assert_eq!(pressure("full avg300=1.00"), None);
    }

    #[test]
    fn cpu_usage_is_relative_to_the_share_of_a_container() {
        let start = Instant::now();
        let at = |cpus, used_ms, after_s| {
            let used = Duration::from_millis(used_ms);
            (CpuShare { cpus, used }, start + Duration::from_secs(after_s))
        };
        let usage = |now, host_cpus| usage_of_share(at(0.5, 1_000, 0), now, host_cpus);
        assert_eq!(usage(at(0.5, 3_000, 10), 8), Some(40.0));
        assert_eq!(usage(at(0.5, 9_000, 10), 8), Some(100.0));
        assert_eq!(usage(at(8.0, 3_000, 10), 8), None, "it has the whole host");
        assert_eq!(usage(at(0.5, 1_000, 0), 8), None);
    }

    #[test]
    fn unavailable_space_counts_as_used() {
        let size = Size::new(1000, 250).unwrap();
        assert_eq!((size.used, size.percent()), (750, 75.0));
        assert_eq!(Size::new(0, 0), None, "nothing to divide by");
        assert_eq!(Size::new(3, 9).unwrap().used, 0);
    }
}
