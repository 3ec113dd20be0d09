//! The members of a mesh, as a node lists them.

use serde::Deserialize;

/// A row of `GET /v1/members`.
#[derive(Debug, Deserialize)]
pub(crate) struct ListedMember {
    pub(crate) node: String,
    /// `self`, `alive`, `suspect` or `down`.
    pub(crate) state: String,
    pub(crate) zone: Option<String>,
    /// Address of a second node with this name, if there is one. Nodes of the first release do not report it.
    pub(crate) duplicate: Option<String>,
}
