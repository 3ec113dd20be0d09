//! What a route takes of the node, and who may use it. Each route declares that where it is [listed](super::route).

/// The class of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Class {
    pub(crate) authentication: Authentication,
    pub(crate) serves_users: bool,
    /// Whether it is served when programs have used up all connections, as probes and operators are.
    pub(crate) may_use_reserve: bool,
    /// Whether its client keeps the connection, and so is admitted as a subscriber.
    pub(crate) stays: bool,
    /// Whether it is admitted as a publisher all the same, and as a subscriber only when it subscribes.
    pub(crate) subscribes_later: bool,
    /// Whether a request that [ends by itself](crate::messaging::search::ends_by_itself) only inspects the node.
    pub(crate) searches: bool,
    /// The memory that its handler takes while it waits for a disk or a peer. It is reserved before.
    pub(crate) building_bytes: usize,
}

/// What happens to the credentials of a request before its handler is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Authentication {
    Required,
    Optional,
    Unchecked,
}

impl Class {
    /// For operators, with a small answer.
    pub(crate) const DEFAULT: Self = Self {
        authentication: Authentication::Required,
        serves_users: false,
        may_use_reserve: true,
        stays: false,
        subscribes_later: false,
        searches: false,
        building_bytes: 0,
    };

    /// It reveals nothing. Health probes have no token.
    pub(crate) const fn open(mut self) -> Self {
        self.authentication = Authentication::Optional;
        self
    }

    /// Its handler has no data, or checks credentials itself.
    pub(crate) const fn unchecked(mut self) -> Self {
        self.authentication = Authentication::Unchecked;
        self
    }

    /// The users of an application may call it, too.
    pub(crate) const fn for_users(mut self) -> Self {
        self.serves_users = true;
        self
    }

    /// Programs publish or receive messages there.
    pub(crate) const fn for_programs(mut self) -> Self {
        self.may_use_reserve = false;
        self
    }

    /// Programs subscribe or work there.
    pub(crate) const fn staying(mut self) -> Self {
        self.stays = true;
        self.for_programs()
    }

    /// Operators search there. A search that ends by itself does not stay, and may use the reserve.
    pub(crate) const fn searching(mut self) -> Self {
        self.searches = true;
        self
    }

    /// Its answer is built from this many MiB of stored data.
    pub(crate) const fn building(mut self, mib: usize) -> Self {
        self.building_bytes = mib << 20;
        self
    }
}
