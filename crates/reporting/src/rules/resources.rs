//! Alerts about the host's resources, and the node's health as far as it depends on them.
//!
//! [`ResourceWatch`] returns only changes. A value has to exceed a limit for [`SAMPLES`] consecutive samples, so that a
//! short peak raises no alert, and has to fall two percentage points below it to clear the alert, so that a value that
//! fluctuates around the limit does not raise one each time.

use std::time::Duration;

use bellwether_message::named;

use crate::rules::threshold::ThresholdSeverity;

/// Consecutive samples above a limit that raise an alert.
pub const SAMPLES: u32 = 2;
/// How long the processors must be busy before an alert is raised. Shorter peaks are normal.
const BUSY_FOR: Duration = Duration::from_secs(5 * 60);
/// Share of the time, in percent, in which programs must wait for a processor before busy processors are a problem.
const CPU_PRESSURE: f64 = 20.0;
/// Scheduling delay of the node itself from which busy processors are a critical problem. For comparison: other nodes
/// suspect a node after about a second of silence.
const HARMFUL_DELAY: Duration = Duration::from_millis(50);
/// How far below its limit a value must fall to clear an alert, in percentage points. At most half the limit.
const HYSTERESIS: f64 = 2.0;

named! {
    /// A resource of the host.
    pub enum Resource {
        /// Utilization of the processors.
        Cpu = "cpu",
        /// Memory in use.
        Memory = "memory",
        /// Disk space in use.
        Disk = "disk",
    }
}

/// Limits for each resource, in percent: 0 < `warning` < `critical`.
#[derive(Debug, Clone, Copy)]
pub struct ResourceLimits {
    /// A value above this raises a warning.
    pub warning: f64,
    /// A value above this is critical.
    pub critical: f64,
}

/// One measurement of all resources, in percent; `None` if a value could not be measured. Values that are not finite
/// count as not measured.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct ResourceSample {
    /// Utilization of all processors together.
    pub cpu: Option<f64>,
    /// Memory in use.
    pub memory: Option<f64>,
    /// Disk space in use.
    pub disk: Option<f64>,
    /// Share of the last minutes in which programs waited for a processor.
    pub cpu_pressure: Option<f64>,
    /// Scheduling delay of the node itself; `None` if that was not measured.
    pub delay: Option<Duration>,
}

/// Checks the resources of one node against their limits.
#[derive(Debug)]
pub struct ResourceWatch {
    limits: ResourceLimits,
    resources: [ResourceState; 3],
}

#[derive(Debug)]
struct ResourceState {
    resource: Resource,
    level: Option<ThresholdSeverity>,
    above_warning: Run,
    above_critical: Run,
}

/// Consecutive samples above a limit.
#[derive(Debug, Clone, Copy, Default)]
struct Run {
    samples: u32,
    since: Duration,
}

impl ResourceWatch {
    /// Creates a watch without any samples.
    pub fn new(limits: ResourceLimits) -> Self {
        let state = |resource| ResourceState {
            resource,
            level: None,
            above_warning: Run::default(),
            above_critical: Run::default(),
        };
        Self {
            limits,
            resources: Resource::ALL.map(state),
        }
    }

    /// Checks the next sample. A resource that was not measured keeps its level.
    pub fn on_sample(&mut self, sample: &ResourceSample, now: Duration) {
        for state in &mut self.resources {
            state.on_sample(self.limits, sample, now);
        }
    }

    /// The alert level of a resource; none if it is below its limits.
    pub fn level(&self, resource: Resource) -> Option<ThresholdSeverity> {
        self.state(resource)?.level
    }

    /// Whether a resource is above a limit, but has not been for long enough to reach that level.
    pub fn is_rising(&self, resource: Resource) -> bool {
        self.state(resource).is_some_and(|state| {
            (state.above_warning.samples > 0 && state.level.is_none())
                || (state.above_critical.samples > 0 && state.level < Some(ThresholdSeverity::Critical))
        })
    }

    /// The highest level of any resource.
    pub fn worst_level(&self) -> Option<ThresholdSeverity> {
        self.resources.iter().filter_map(|state| state.level).max()
    }

    fn state(&self, resource: Resource) -> Option<&ResourceState> {
        self.resources.iter().find(|state| state.resource == resource)
    }
}

impl ResourceSample {
    /// The measurement of one resource.
    pub fn of(&self, resource: Resource) -> Option<f64> {
        let value = match resource {
            Resource::Cpu => self.cpu,
            Resource::Memory => self.memory,
            Resource::Disk => self.disk,
        };
        value.filter(|value| value.is_finite())
    }
}

impl Run {
    fn next(self, goes_on: bool, now: Duration) -> Self {
        match (goes_on, self.samples) {
            (false, _) => Self::default(),
            (true, 0) => Self { samples: 1, since: now },
            (true, samples) => Self {
                samples: samples.saturating_add(1),
                ..self
            },
        }
    }
}

impl ResourceState {
    fn on_sample(&mut self, limits: ResourceLimits, sample: &ResourceSample, now: Duration) {
        let (resource, before) = (self.resource, self.level);
        let Some(value) = sample.of(resource) else { return };
        let lasting = match resource {
            Resource::Cpu => BUSY_FOR,
            _ => Duration::ZERO,
        };
        let holds = |level: ThresholdSeverity, limit: f64, above: &mut Run| {
            let is_raised = before >= Some(level);
            let matters = matters(resource, level, is_raised, sample);
            *above = Run::next(*above, matters && value > limit, now);
            let remains = is_raised && matters && value > limit - HYSTERESIS.min(limit / 2.0);
            remains || (above.samples >= SAMPLES && now.saturating_sub(above.since) >= lasting)
        };
        let is_warning = holds(ThresholdSeverity::Warning, limits.warning, &mut self.above_warning);
        let is_critical = holds(ThresholdSeverity::Critical, limits.critical, &mut self.above_critical);
        self.level = match (is_critical, is_warning) {
            (true, _) => Some(ThresholdSeverity::Critical),
            (false, true) => Some(ThresholdSeverity::Warning),
            (false, false) => None,
        };
    }
}

/// Whether usage above the limit of this level is a problem. Busy processors are a problem only if programs wait for
/// them, and a critical one if the node itself waits, too. Where the system does not report how long programs wait, the
/// delay of the node decides. An alert that was raised remains while half of these limits are reached.
fn matters(resource: Resource, level: ThresholdSeverity, is_raised: bool, sample: &ResourceSample) -> bool {
    let share = if is_raised { 0.5 } else { 1.0 };
    let is_late = sample.delay.is_some_and(|delay| delay >= HARMFUL_DELAY.mul_f64(share));
    let pressure = sample.cpu_pressure;
    let is_waiting = pressure.map_or(is_late, |pressure| pressure >= CPU_PRESSURE * share);
    match (resource, level) {
        (Resource::Memory | Resource::Disk, _) => true,
        (Resource::Cpu, ThresholdSeverity::Warning) => is_waiting,
        (Resource::Cpu, ThresholdSeverity::Critical) => is_waiting && is_late,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watch() -> ResourceWatch {
        ResourceWatch::new(ResourceLimits {
            warning: 75.0,
            critical: 90.0,
        })
    }

    fn memory(value: f64) -> ResourceSample {
        ResourceSample {
            memory: Some(value),
            ..ResourceSample::default()
        }
    }

    /// The change for each value: `W` and `C` raised to warning and critical, `l` lowered to warning, `.` cleared, `-`
    /// none.
    fn run(watch: &mut ResourceWatch, values: &str) -> String {
        let mut symbols = String::new();
        for value in values.split(' ') {
            let before = watch.worst_level();
            watch.on_sample(&memory(value.parse().unwrap()), Duration::ZERO);
            symbols.push(match (before, watch.worst_level()) {
                (before, now) if before == now => '-',
                (_, None) => '.',
                (_, Some(ThresholdSeverity::Critical)) => 'C',
                (None, Some(_)) => 'W',
                (Some(_), Some(_)) => 'l',
            });
        }
        symbols
    }

    #[test]
    fn two_consecutive_samples_above_a_limit_are_reported_once() {
        let mut watch = watch();
        assert_eq!(run(&mut watch, "75 75 75.1 75 75.1 75.1 80 80"), "-----W--");
        assert_eq!(watch.worst_level(), Some(ThresholdSeverity::Warning));
        assert_eq!(run(&mut watch, "90.1 90 90.1 95 95"), "---C-");
        assert_eq!(watch.worst_level(), Some(ThresholdSeverity::Critical));
        assert_eq!(watch.level(Resource::Memory), Some(ThresholdSeverity::Critical));
        assert_eq!(watch.level(Resource::Cpu), None);
    }

    #[test]
    fn an_alert_clears_two_points_below_its_limit() {
        let mut watch = watch();
        assert_eq!(run(&mut watch, "95 95 88.1 88 88.1 73.1 73 60"), "-C-l--.-");
        assert_eq!(run(&mut watch, "95 95 10"), "-C.");
        // A critical peak above the warning limit raises a warning.
        assert_eq!(run(&mut watch, "80 95 80 95"), "-W--");
    }

    #[test]
    fn several_resources_can_change_at_once() {
        let mut watch = watch();
        let full = ResourceSample {
            disk: Some(91.0),
            ..memory(91.0)
        };
        watch.on_sample(&full, Duration::ZERO);
        watch.on_sample(&full, Duration::ZERO);
        let levels = [Resource::Memory, Resource::Disk].map(|resource| watch.level(resource));
        assert_eq!(levels, [Some(ThresholdSeverity::Critical); 2]);
    }

    #[test]
    fn an_unmeasured_resource_keeps_its_level() {
        let mut watch = watch();
        assert_eq!(run(&mut watch, "80 NaN"), "--");
        watch.on_sample(&ResourceSample::default(), Duration::ZERO);
        assert_eq!(run(&mut watch, "80 inf -inf"), "W--");
        assert_eq!(watch.worst_level(), Some(ThresholdSeverity::Warning));
    }

    #[test]
    fn busy_processors_are_an_alert_only_if_that_lasts_and_programs_wait() {
        let minutes = |minutes: u64| Duration::from_secs(60 * minutes);
        // The level after each minute with the processors fully used.
        let levels = |cpu_pressure, delay_ms: Option<u64>| {
            let mut watch = watch();
            let sample = ResourceSample {
                cpu: Some(100.0),
                cpu_pressure,
                delay: delay_ms.map(Duration::from_millis),
                ..ResourceSample::default()
            };
            let after = |minute| {
                watch.on_sample(&sample, minutes(minute));
                match watch.level(Resource::Cpu) {
                    None => '-',
                    Some(ThresholdSeverity::Warning) => 'W',
                    Some(ThresholdSeverity::Critical) => 'C',
                }
            };
            (0..7).map(after).collect::<String>()
        };
        assert_eq!(levels(Some(5.0), Some(500)), "-------", "no process waits for the CPU");
        assert_eq!(levels(Some(60.0), Some(2)), "-----WW", "the node is served in time");
        assert_eq!(levels(Some(60.0), Some(500)), "-----CC");
        assert_eq!(levels(None, Some(2)), "-------");
        assert_eq!(levels(None, Some(500)), "-----CC");
        assert_eq!(levels(None, None), "-------");
    }

    #[test]
    fn busy_processors_are_rising_until_their_level_is_certain() {
        let mut watch = watch();
        let mut is_rising = |minute: u64, cpu: f64| {
            let sample = ResourceSample {
                cpu: Some(cpu),
                cpu_pressure: Some(60.0),
                ..ResourceSample::default()
            };
            watch.on_sample(&sample, Duration::from_secs(60 * minute));
            watch.is_rising(Resource::Cpu)
        };
        assert_eq!([0, 4, 5].map(|minute| is_rising(minute, 100.0)), [true, true, false]);
        assert!(!is_rising(6, 10.0) && is_rising(7, 100.0) && !is_rising(8, 10.0));
    }
}
