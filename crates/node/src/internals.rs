//! What the listeners, the commands and the tests need of a node, beyond what users get.

use std::ops::Deref;

use bellwether_mesh::Mesh;
use bellwether_reporting::ReportingNode;

use crate::node::Node;

/// The methods of a node that are no part of the released API. Each stands in the module of its capability, beside the
/// public methods of [`Node`].
#[derive(Debug, Clone, Copy)]
pub struct Internals<'n> {
    pub(crate) node: &'n Node,
}

impl Node {
    /// For the crates of this workspace. All that it leads to may change in any release.
    #[doc(hidden)]
    pub fn internals(&self) -> Internals<'_> {
        Internals { node: self }
    }
}

impl<'n> Internals<'n> {
    /// The node's part of the mesh, for listeners that share records with listeners of other nodes.
    pub fn mesh(self) -> Option<&'n Mesh> {
        self.node.mesh()
    }
}

/// The methods for reports are those of the crate `bellwether_reporting`.
impl Deref for Internals<'_> {
    type Target = ReportingNode;

    fn deref(&self) -> &ReportingNode {
        self.node.reporting()
    }
}
