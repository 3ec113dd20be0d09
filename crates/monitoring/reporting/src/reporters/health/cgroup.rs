//! Memory and CPUs of the container in which the node runs, as its cgroups limit them.
//!
//! Reads version 2 of cgroups, and version 1, where each controller has a hierarchy of its own. A cgroup and all above
//! it may have limits; the smallest applies.

use std::cmp::Ordering;
use std::fs::read_to_string;
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use procfs_core::{FromRead, ProcessCGroup, ProcessCGroups};

use super::sampler::Size;
use crate::rules::mounts::Mount;

/// The hierarchies that limit this process. `None` if a hierarchy does not exist, as on other systems than Linux.
#[derive(Debug)]
pub(super) struct Cgroups {
    memory: Option<Hierarchy>,
    cpu: Option<Hierarchy>,
    /// Counts the CPU time that is used. In version 2 the same as `cpu`.
    cpu_usage: Option<Hierarchy>,
    /// Assigns whole CPUs.
    cpuset: Option<Hierarchy>,
}

/// CPUs that a container may use.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct CpuShare {
    /// Number of CPUs, also a fraction.
    pub(super) cpus: f64,
    /// CPU time used so far.
    pub(super) used: Duration,
}

#[derive(Debug)]
struct Hierarchy {
    version: Version,
    mount: PathBuf,
    /// The process's own cgroup, relative to the mount.
    of_process: PathBuf,
    /// The same, or the one above if that is a service of systemd.
    own: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    One,
    Two,
}

impl Cgroups {
    /// Finds the cgroups of this process in `/proc` and `/sys`, which are in the folder `root`.
    pub(super) fn find(root: &Path) -> Self {
        let cgroups = ProcessCGroups::from_file(root.join("proc/self/cgroup")).map_or(Vec::new(), |all| all.0);
        let mounts = Mount::all(&std::fs::read(root.join("proc/self/mountinfo")).unwrap_or_default());
        let find = |controller| Hierarchy::find(root, controller, &cgroups, &mounts);
        Self {
            memory: find("memory"),
            cpu: find("cpu"),
            cpu_usage: find("cpuacct"),
            cpuset: find("cpuset"),
        }
    }

    /// The memory above which the kernel kills the process. Unlike in [`memory`](Self::memory), the limit of a service counts.
    /// Fails if a limit cannot be read at present, such as for lack of file descriptors.
    pub(super) fn memory_limit(&self) -> io::Result<Option<u64>> {
        let Some(memory) = &self.memory else { return Ok(None) };
        let file = match memory.version {
            Version::Two => "memory.max",
            Version::One => "memory.limit_in_bytes",
        };
        let mut limits = Vec::new();
        for group in memory.of_process.ancestors() {
            match read_to_string(memory.mount.join(group).join(file)) {
                Ok(text) => limits.extend(text.trim().parse::<u64>()),
                Err(err) if [ErrorKind::NotFound, ErrorKind::PermissionDenied].contains(&err.kind()) => {}
                Err(err) => return Err(err),
            }
        }
        Ok(limits.into_iter().min())
    }

    /// The smallest memory limit, and its usage.
    pub(super) fn memory(&self) -> Option<Size> {
        let memory = self.memory.as_ref()?;
        let size = |group: PathBuf| match memory.version {
            Version::Two => memory_size(
                &group,
                ["memory.max", "memory.current"],
                &["inactive_file", "active_file", "slab_reclaimable"],
            ),
            Version::One => memory_size(
                &group,
                ["memory.limit_in_bytes", "memory.usage_in_bytes"],
                &["total_inactive_file", "total_active_file"],
            ),
        };
        memory
            .groups()
            .into_iter()
            .filter_map(size)
            .min_by_key(|size| size.total)
    }

    /// Processes of the container that were killed for lack of memory. `None` on a host, whose root cgroup has no such count.
    pub(super) fn memory_kills(&self) -> Option<u64> {
        field(&self.memory.as_ref()?.mount.join("memory.events"), "oom_kill")
    }

    /// The text of the file `cpu.pressure` of the process's own cgroup.
    pub(super) fn cpu_pressure(&self) -> Option<String> {
        self.cpu.as_ref()?.read_own("cpu.pressure")
    }

    /// The text of the file `memory.pressure` of the process's own cgroup.
    pub(super) fn memory_pressure(&self) -> Option<String> {
        self.memory.as_ref()?.read_own("memory.pressure")
    }

    /// The smallest share of the CPUs, and the CPU time used of it.
    pub(super) fn cpu(&self) -> Option<CpuShare> {
        let (cpu, usage) = (self.cpu.as_ref()?, self.cpu_usage.as_ref()?);
        let quota = |group: &Path| {
            let group = cpu.mount.join(group);
            match cpu.version {
                Version::Two => {
                    let text = read_to_string(group.join("cpu.max")).ok()?;
                    let (quota, period) = text.trim().split_once(' ')?;
                    ratio(quota.parse().ok()?, period.parse().ok()?)
                }
                Version::One => ratio(
                    number(&group.join("cpu.cfs_quota_us"))?,
                    number(&group.join("cpu.cfs_period_us"))?,
                ),
            }
        };
        let quotas = cpu.names().into_iter().filter_map(|group| Some((quota(group)?, group)));
        let assigned = self.cpuset.as_ref().and_then(Hierarchy::assigned_cpus);
        let (cpus, group) = quotas
            .chain(assigned.map(|cpus| (cpus, usage.own.as_path())))
            .min_by(|(one, _), (other, _)| one.partial_cmp(other).unwrap_or(Ordering::Equal))?;
        let group = usage.mount.join(group);
        let used = match usage.version {
            Version::Two => Duration::from_micros(field(&group.join("cpu.stat"), "usage_usec")?),
            Version::One => Duration::from_nanos(number(&group.join("cpuacct.usage"))?),
        };
        Some(CpuShare { cpus, used })
    }
}

impl Hierarchy {
    /// Finds the hierarchy of a controller by the contents of `/proc/self/cgroup` and `/proc/self/mountinfo`
    /// (cgroups(7), proc(5)).
    fn find(root: &Path, controller: &str, cgroups: &[ProcessCGroup], mounts: &[Mount]) -> Option<Self> {
        let has_controller = |cgroup: &&ProcessCGroup| cgroup.controllers.iter().any(|name| name == controller);
        let (version, cgroup) = match cgroups.iter().find(has_controller) {
            Some(cgroup) => (Version::One, cgroup),
            None => (
                Version::Two,
                cgroups.iter().find(|cgroup| cgroup.controllers.is_empty())?,
            ),
        };
        let mount = mounts.iter().find(|mount| match version {
            Version::Two => mount.kind == "cgroup2",
            Version::One => mount.kind == "cgroup" && mount.options.split(',').any(|name| name == controller),
        })?;
        // A container may see only its own part of the hierarchy, with a path that leads out of it.
        let own = Path::new(&cgroup.pathname)
            .strip_prefix(&mount.root)
            .unwrap_or(Path::new(""));
        let of_process = match own.components().any(|part| part == Component::ParentDir) {
            true => Path::new(""),
            false => own,
        };
        // The limits of a systemd service protect its host from it. They do not describe a container whose size would
        // matter.
        let is_service = of_process.extension().is_some_and(|kind| kind == "service");
        let own = of_process.parent().filter(|_| is_service).unwrap_or(of_process);
        Some(Self {
            version,
            mount: root.join(mount.point.strip_prefix("/").ok()?),
            of_process: of_process.to_owned(),
            own: own.to_owned(),
        })
    }

    fn read_own(&self, file: &str) -> Option<String> {
        read_to_string(self.mount.join(&self.own).join(file)).ok()
    }

    /// The process's own cgroup and the cgroups above it, relative to the mount, the outermost first.
    fn names(&self) -> Vec<&Path> {
        let mut names: Vec<_> = self.own.ancestors().collect();
        names.reverse();
        names
    }

    /// The folders of these cgroups.
    fn groups(&self) -> Vec<PathBuf> {
        self.names().into_iter().map(|name| self.mount.join(name)).collect()
    }

    /// Number of CPUs assigned to the process's own cgroup.
    fn assigned_cpus(&self) -> Option<f64> {
        let file = match self.version {
            Version::Two => "cpuset.cpus.effective",
            Version::One => "cpuset.effective_cpus",
        };
        // In version 2, cgroups without the file use the CPUs of the one above.
        let mut groups = self.groups().into_iter().rev();
        let list = groups.find_map(|group| read_to_string(group.join(file)).ok())?;
        count_cpus(&list)
    }
}

/// Counts the CPUs in a list such as `0-3,8`.
fn count_cpus(list: &str) -> Option<f64> {
    let count = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (u32, u32) = (first.parse().ok()?, last.parse().ok()?);
        last.checked_sub(first).map(|more| f64::from(more) + 1.0)
    };
    list.trim().split(',').map(count).sum()
}

/// Reads the limit of a cgroup and its usage from two files. The `caches` in `memory.stat` do not count, as for `free`: the
/// kernel drops them when the memory is needed.
fn memory_size(group: &Path, [limit, used]: [&str; 2], caches: &[&str]) -> Option<Size> {
    let total = number(&group.join(limit))?;
    let used: u64 = number(&group.join(used))?;
    let stat = read_to_string(group.join("memory.stat")).unwrap_or_default();
    let cached: u64 = caches.iter().filter_map(|cache| field_in(&stat, cache)).sum();
    Size::new(total, total.saturating_sub(used.saturating_sub(cached)))
}

/// The number in a file. `None` if it is not one, such as `max`, or `-1` where that means none.
fn number(file: &Path) -> Option<u64> {
    read_to_string(file).ok()?.trim().parse().ok()
}

/// The number after a name in a file with lines of both.
pub(super) fn field(file: &Path, name: &str) -> Option<u64> {
    field_in(&read_to_string(file).ok()?, name)
}

/// The number at the end of the line that begins with `name`.
pub(super) fn field_in(text: &str, name: &str) -> Option<u64> {
    let mut fields = text.lines().filter_map(|line| line.split_once(' '));
    fields
        .find(|(known, _)| *known == name)?
        .1
        .split_whitespace()
        .next_back()?
        .parse()
        .ok()
}

fn ratio(quota: u64, period: u64) -> Option<f64> {
    (period > 0).then(|| quota as f64 / period as f64)
}

#[cfg(test)]
mod tests {
    use std::fs::{File, create_dir_all};
    use std::io::Write;

    use tempfile::TempDir;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// A folder with these files: one line of a file on each.
    fn folder_with(files: &str) -> TempDir {
        let root = TempDir::new().unwrap();
        for (name, line) in files.lines().filter_map(|line| line.trim().split_once(": ")) {
            let path = root.path().join(name);
            create_dir_all(path.parent().unwrap()).unwrap();
            let mut file = File::options().create(true).append(true).open(path).unwrap();
            writeln!(file, "{line}").unwrap();
        }
        root
    }

    /// The memory and its use, and the CPUs and their use.
    fn limits(files: &str) -> (Option<(u64, u64)>, Option<CpuShare>) {
        let root = folder_with(files);
        let cgroups = Cgroups::find(root.path());
        (cgroups.memory().map(|size| (size.total, size.used)), cgroups.cpu())
    }

    fn share(cpus: f64, used_ms: u64) -> Option<CpuShare> {
        let used = Duration::from_millis(used_ms);
        Some(CpuShare { cpus, used })
    }

    #[test]
    fn a_container_sees_its_own_limits_at_the_mount() {
        let files = "
            proc/self/cgroup: 0::/
            proc/self/mountinfo: 29 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate
            sys/fs/cgroup/memory.max: 268435456
            sys/fs/cgroup/memory.current: 209715200
            sys/fs/cgroup/memory.stat: anon 104857600
            sys/fs/cgroup/memory.stat: file 104857600
            sys/fs/cgroup/memory.stat: inactive_file 10485760
            sys/fs/cgroup/memory.stat: active_file 73400320
            sys/fs/cgroup/memory.stat: slab_reclaimable 10485760
            sys/fs/cgroup/cpu.max: 150000 100000
            sys/fs/cgroup/cpu.stat: usage_usec 2500000
            sys/fs/cgroup/cpu.stat: user_usec 2000000
            sys/fs/cgroup/cpuset.cpus.effective: 0-7
        ";
        assert_eq!(limits(files), (Some((256 * MIB, 110 * MIB)), share(1.5, 2_500)));
    }

    #[test]
    fn the_smallest_limit_on_the_way_to_the_root_applies() {
        let files = "
            proc/self/cgroup: 0::/pods/pod-1/container
            proc/self/mountinfo: 29 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate
            sys/fs/cgroup/pods/memory.max: max
            sys/fs/cgroup/pods/memory.current: 9
            sys/fs/cgroup/pods/cpu.max: max 100000
            sys/fs/cgroup/pods/pod-1/memory.max: 1048576
            sys/fs/cgroup/pods/pod-1/memory.current: 524288
            sys/fs/cgroup/pods/pod-1/cpu.max: 400000 100000
            sys/fs/cgroup/pods/pod-1/cpu.stat: usage_usec 7000
            sys/fs/cgroup/pods/pod-1/cpuset.cpus.effective: 0,4-5
            sys/fs/cgroup/pods/pod-1/container/memory.max: 2097152
            sys/fs/cgroup/pods/pod-1/container/memory.current: 1024
            sys/fs/cgroup/pods/pod-1/container/cpu.stat: usage_usec 3000
        ";
        // Three assigned CPUs are less than the quota of four.
        assert_eq!(limits(files), (Some((MIB, MIB / 2)), share(3.0, 3)));
    }

    #[test]
    fn version_1_has_a_hierarchy_for_each_controller() {
        let files = "
            proc/self/cgroup: 5:memory:/docker/4f
            proc/self/cgroup: 4:cpu,cpuacct:/docker/4f
            proc/self/cgroup: 3:cpuset:/docker/4f
            proc/self/cgroup: 0::/docker/4f
            proc/self/mountinfo: 30 24 0:27 /docker/4f /sys/fs/cgroup/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct
            proc/self/mountinfo: 31 24 0:28 /docker/4f /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory
            sys/fs/cgroup/memory/memory.limit_in_bytes: 1048576
            sys/fs/cgroup/memory/memory.usage_in_bytes: 1048576
            sys/fs/cgroup/memory/memory.stat: inactive_file 7
            sys/fs/cgroup/memory/memory.stat: total_inactive_file 131072
            sys/fs/cgroup/memory/memory.stat: total_active_file 131072
            sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us: 50000
            sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us: 100000
            sys/fs/cgroup/cpu,cpuacct/cpuacct.usage: 8000000
        ";
        assert_eq!(limits(files), (Some((MIB, MIB / 4 * 3)), share(0.5, 8)));
    }

    #[test]
    fn a_host_has_no_limits_and_those_of_a_service_count_only_for_the_process() {
        let of_service = "
            proc/self/cgroup: 0::/system.slice/bellwether.service
            proc/self/mountinfo: 29 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate
            sys/fs/cgroup/system.slice/bellwether.service/memory.max: 1073741824
            sys/fs/cgroup/system.slice/bellwether.service/memory.current: 1024
            sys/fs/cgroup/system.slice/bellwether.service/cpu.max: 100000 100000
            sys/fs/cgroup/system.slice/bellwether.service/cpu.stat: usage_usec 1
        ";
        let unlimited = "
            proc/self/cgroup: 1:cpu,cpuacct:/
            proc/self/mountinfo: 30 24 0:27 / /cpu rw - cgroup cgroup rw,cpu,cpuacct
            cpu/cpu.cfs_quota_us: -1
            cpu/cpu.cfs_period_us: 100000
            cpu/cpuacct.usage: 1
        ";
        for (files, of_process) in [(of_service, Some(1024 * MIB)), (unlimited, None), ("", None)] {
            assert_eq!(
                Cgroups::find(folder_with(files).path()).memory_limit().unwrap(),
                of_process
            );
            assert_eq!(limits(files), (None, None), "{files}");
        }
    }
}
