//! Finds the records in which two nodes differ, at a cost that follows the difference.
//!
//! Each record has a fingerprint of 64 bits. A *span* is all fingerprints that begin with the same hexadecimal digits. One node
//! asks about spans, each with the sum of its own fingerprints there, beginning with the span of all. The other node says that it
//! has the same sum, lists its fingerprints if they are few, or gives the sums of the 16 narrower spans. It keeps no state.
//!
//! One record of 100,000 is found by four questions, with about 1 kB.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};

/// A span with up to this number of fingerprints is listed.
const FEW: usize = 32;
/// The limit instead of [`FEW`] if the asking node has nothing in the span, and so lacks all of it.
const FEW_IF_ALL_LACK: usize = 1024;
/// Maximum number of spans in a question. Further spans wait for the next question.
const MAX_SPANS: usize = 512;
/// An answer ends with the span that exceeds this number of sums and fingerprints. The other spans are asked about again.
const MAX_NUMBERS: usize = 16 * 1024;
/// A comparison ends once it has found this number of differences. The next comparison finds the rest.
const MAX_DIFFERENCES: usize = 1 << 20;
/// Number of hexadecimal digits of a fingerprint.
const DIGITS: u32 = 16;

/// The side of the node that asks.
#[derive(Debug)]
pub(crate) struct Comparison {
    own: Arc<Fingerprints>,
    /// The spans that may differ. The last ones are asked about first.
    open: Vec<Span>,
    /// The fingerprints that only the other node has.
    pub(crate) lacking: Vec<u64>,
    /// The fingerprints that only this node has.
    pub(crate) surplus: Vec<u64>,
}

impl Comparison {
    pub(crate) fn new(own: Arc<Fingerprints>) -> Self {
        Self {
            own,
            open: vec![Span::ALL],
            lacking: Vec::new(),
            surplus: Vec::new(),
        }
    }

    /// The next spans to ask about, with this node's sums. `None` at the end.
    pub(crate) fn question(&self) -> Option<Vec<(Span, u64)>> {
        let is_over = self.open.is_empty() || self.lacking.len() + self.surplus.len() >= MAX_DIFFERENCES;
        let spans = self.open.iter().rev().take(MAX_SPANS);
        (!is_over).then(|| spans.map(|span| (*span, self.own.sum(*span))).collect())
    }

    /// Applies the answer to the last [question](Self::question). An empty answer ends the comparison.
    pub(crate) fn on_answer(&mut self, answer: Vec<Description>) {
        if answer.is_empty() {
            return self.open.clear();
        }
        let answered = self.open.split_off(self.open.len().saturating_sub(answer.len()));
        for (span, description) in answered.into_iter().rev().zip(answer) {
            match description {
                Description::Same => {}
                Description::Listed(theirs) => {
                    let lacking = theirs.0.iter().filter(|it| !self.own.contains(**it));
                    self.lacking.extend(lacking);
                    let surplus = self.own.within(span).iter().filter(|it| !theirs.contains(**it));
                    self.surplus.extend(surplus);
                }
                Description::Divided(Numbers(sums)) => {
                    let narrower = span.narrower().zip(sums);
                    let different = narrower.filter(|(span, sum)| self.own.sum(*span) != *sum);
                    self.open.extend(different.map(|(span, _)| span));
                }
            }
        }
    }
}

/// What the node that is asked has in one span.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Description {
    Same,
    Listed(Fingerprints),
    /// The sums of the narrower spans.
    Divided(Numbers),
}

/// The first digits of fingerprints as a number, and how many digits these are.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Span(u64, u32);

impl Span {
    const ALL: Self = Self(0, 0);

    /// None for a span of a single fingerprint.
    fn narrower(self) -> impl Iterator<Item = Self> {
        let Self(prefix, digits) = self;
        let next_digits = (0..16).filter(move |_| digits < DIGITS);
        next_digits.map(move |digit| Self(prefix << 4 | digit, digits + 1))
    }
}

/// A sorted set of fingerprints.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "Numbers", into = "Numbers")]
pub(crate) struct Fingerprints(Vec<u64>);

impl Fingerprints {
    /// Answers the [question](Comparison::question) of another node, for its first spans.
    pub(crate) fn describe(&self, question: &[(Span, u64)]) -> Vec<Description> {
        let mut answer = Vec::new();
        let mut numbers = 0;
        for (span, their_sum) in question.iter().copied().take(MAX_SPANS) {
            let own = self.within(span);
            let few = if their_sum == 0 { FEW_IF_ALL_LACK } else { FEW };
            if self.sum(span) == their_sum {
                answer.push(Description::Same);
            } else if own.len() <= few {
                numbers += own.len();
                answer.push(Description::Listed(Self(own.to_vec())));
            } else {
                let sums = Vec::from_iter(span.narrower().map(|span| self.sum(span)));
                numbers += sums.len();
                answer.push(Description::Divided(Numbers(sums)));
            }
            if numbers > MAX_NUMBERS {
                break;
            }
        }
        answer
    }

    pub(crate) fn contains(&self, fingerprint: u64) -> bool {
        self.0.binary_search(&fingerprint).is_ok()
    }

    pub(crate) fn into_vec(self) -> Vec<u64> {
        self.0
    }

    fn sum(&self, span: Span) -> u64 {
        self.within(span).iter().fold(0, |sum, it| sum.wrapping_add(*it))
    }

    fn within(&self, Span(prefix, digits): Span) -> &[u64] {
        let other_bits = 4 * DIGITS.saturating_sub(digits);
        let prefix_of = |fingerprint: &u64| fingerprint.checked_shr(other_bits).unwrap_or(0);
        let first = self.0.partition_point(|it| prefix_of(it) < prefix);
        let end = self.0.partition_point(|it| prefix_of(it) <= prefix);
        self.0.get(first..end).unwrap_or_default()
    }
}

impl From<Vec<u64>> for Fingerprints {
    fn from(mut all: Vec<u64>) -> Self {
        all.sort_unstable();
        all.dedup();
        Self(all)
    }
}

impl From<Numbers> for Fingerprints {
    fn from(Numbers(all): Numbers) -> Self {
        all.into()
    }
}

/// Numbers that use all their bits. In JSON they are one text, Base64 of their big-endian bytes: half as long as their digits.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Numbers(Vec<u64>);

impl From<Fingerprints> for Numbers {
    fn from(Fingerprints(all): Fingerprints) -> Self {
        Self(all)
    }
}

impl From<Numbers> for String {
    fn from(Numbers(all): Numbers) -> Self {
        STANDARD_NO_PAD.encode(Vec::from_iter(all.into_iter().flat_map(u64::to_be_bytes)))
    }
}

impl TryFrom<String> for Numbers {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = STANDARD_NO_PAD.decode(text)?;
        let (numbers, _) = bytes.as_chunks();
        Ok(Self(numbers.iter().copied().map(u64::from_be_bytes).collect()))
    }
}

#[cfg(test)]
mod tests;
