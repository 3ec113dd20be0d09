//! The networks on which the stories are played.

use crate::fleet::hosts::Machine;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Layout {
    #[default]
    OneNetwork,
    /// The hosts with odd numbers are one zone, and those with even numbers another.
    TwoZones,
    /// The first hosts carry, up to two. No other host has UDP.
    Guests { carriers: usize },
}

impl Layout {
    /// Empty without zones.
    pub(crate) fn zone_of(self, host: usize) -> &'static str {
        match self {
            Self::TwoZones => ["even", "odd"][host % 2],
            _ => "",
        }
    }

    pub(crate) fn carriers(self) -> usize {
        match self {
            Self::Guests { carriers } => carriers,
            _ => 0,
        }
    }

    pub(crate) fn configure(self, host: usize, machine: &mut Machine) {
        (machine.zone, machine.carries) = (self.zone_of(host), host <= self.carriers());
        if self.carriers() > 0 && !machine.carries {
            (machine.seed, machine.second_seed) = (Some(1), (self.carriers() > 1).then_some(2));
        }
    }
}
