//! Decides which nodes keep copies of a node's feeds, and when a copy is deleted.
//!
//! The nodes are chosen by rendezvous hashing. Each pair of nodes has a fixed weight, and of the nodes present those
//! with the highest weights are chosen. So all nodes choose the same ones without asking each other, and a node that
//! joins or leaves changes few choices.

use bellwether_message::{Digest, NodeId};

use super::Holding;

/// Chooses the nodes that keep the feeds of `origin`, up to `copies` of these `members`. The order of the members does
/// not matter.
pub fn holders<'a>(origin: &NodeId, members: impl IntoIterator<Item = &'a NodeId>, copies: usize) -> Vec<NodeId> {
    let others = members.into_iter().filter(|member| *member != origin);
    let mut ranked: Vec<(u64, &NodeId)> = others.map(|member| (weight(origin, member), member)).collect();
    ranked.sort_unstable_by(|one, other| other.cmp(one));
    ranked.into_iter().take(copies).map(|(_, node)| node.clone()).collect()
}

/// Weight of a node as a holder of another's feeds. It must never change: nodes of all versions choose by it.
fn weight(origin: &NodeId, holder: &NodeId) -> u64 {
    let names = origin.as_str().bytes().chain([0]).chain(holder.as_str().bytes());
    Digest::spread(Digest::of(names))
}

/// A node's duty towards its copy of another node's feeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// Copies missing messages.
    Copy,
    /// Keeps its copy, because no other node has more.
    Keep,
    /// Deletes the copy, if there is one. The nodes that are to keep it have everything.
    Delete,
}

impl Duty {
    /// Decides for the node `own`. `chosen` are the [`holders`] of the feeds. `held` has the copies that were found,
    /// this node's included, each with the node that has it. `may_grow`: their writer may publish more.
    pub fn of(own: &NodeId, chosen: &[NodeId], held: &[(&NodeId, &Holding)], may_grow: bool) -> Self {
        let of_holder = |holder: &NodeId| held.iter().find(|(of, _)| *of == holder).map(|(_, holding)| *holding);
        let mine = of_holder(own);
        if !chosen.contains(own) {
            let is_taken_over = |mine: &Holding| {
                let has_all = |holder| of_holder(holder).is_some_and(|holding| holding.covers(mine));
                !chosen.is_empty() && chosen.iter().all(has_all)
            };
            if mine.is_none_or(is_taken_over) {
                return Self::Delete;
            }
        }
        let end = mine.map(|mine| mine.end).unwrap_or_default();
        match may_grow || held.iter().any(|(_, holding)| holding.end > end) {
            true => Self::Copy,
            false => Self::Keep,
        }
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::{Epoch, Place};

    use super::*;

    fn nodes(count: usize) -> Vec<NodeId> {
        (0..count)
            .map(|nth| NodeId::new(&format!("host-{nth}")).unwrap())
            .collect()
    }

    #[test]
    fn the_choice_is_fixed_even_and_changes_little() {
        let (all, mut kept) = (nodes(40), [0; 40]);
        let mut moved = 0;
        for origin in &all {
            let chosen = holders(origin, &all, 2);
            assert!(chosen.len() == 2 && !chosen.contains(origin));
            assert_eq!(holders(origin, all.iter().rev(), 2), chosen);
            for node in &chosen {
                kept[all.iter().position(|known| known == node).unwrap()] += 1;
            }
            // One node leaves: only its copies move.
            let left = holders(origin, &all[1..], 2);
            moved += usize::from(left != chosen);
            assert!(chosen.contains(&all[0]) || left == chosen);
        }
        assert_eq!(moved, kept[0]);
        assert!(kept.iter().all(|count| *count <= 8), "{kept:?}");
        assert_eq!(holders(&all[0], &all[..3], 9).len(), 2, "there are no more nodes");
        // Nodes of different versions must choose alike.
        assert_eq!(weight(&all[0], &all[1]), WEIGHT);
    }

    /// Weight of `host-1` for `host-0`.
    const WEIGHT: u64 = 0x5b78_1985_845b_693b;

    #[test]
    fn a_copy_is_deleted_only_once_all_that_are_to_keep_it_have_everything() {
        let nodes = nodes(3);
        let [own, b, c] = &nodes[..] else { unreachable!() };
        let holding = |first_epoch, seq| Holding {
            node: "writer".to_owned(),
            first_epoch,
            last_epoch: 7,
            end: Place { epoch: Epoch(7), seq },
        };
        let (old, all, cut) = (holding(5, 10), holding(5, 20), holding(6, 20));
        let others = [b.clone(), c.clone()];
        let duty = |chosen: &[NodeId], held: &[(&NodeId, &Holding)]| Duty::of(own, chosen, held, false);
        for incomplete in [
            &[(own, &all)][..],
            &[(own, &all), (b, &all)],
            &[(own, &all), (b, &all), (c, &cut)],
        ] {
            assert_eq!(duty(&others, incomplete), Duty::Keep, "{incomplete:?}");
        }
        assert_eq!(duty(&others, &[(own, &old), (b, &all), (c, &old)]), Duty::Delete);
        assert_eq!(
            duty(&others, &[(b, &all)]),
            Duty::Delete,
            "there is nothing to hand over"
        );
        assert_eq!(duty(&[], &[(own, &all)]), Duty::Keep, "this node is alone");
        let unread = Holding {
            end: Holding::UNKNOWN_END,
            ..all.clone()
        };
        assert_eq!(duty(&others, &[(own, &all), (b, &all), (c, &unread)]), Duty::Keep);
        assert_ne!(duty(&others, &[(own, &unread), (b, &all), (c, &all)]), Duty::Delete);

        let chosen = std::slice::from_ref(own);
        assert_eq!(duty(chosen, &[(b, &old)]), Duty::Copy);
        assert_eq!(duty(chosen, &[(own, &old), (b, &all)]), Duty::Copy);
        assert_eq!(duty(chosen, &[(own, &all), (b, &all)]), Duty::Keep);
        assert_eq!(Duty::of(own, chosen, &[(own, &all)], true), Duty::Copy);
    }
}
