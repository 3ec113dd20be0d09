//! What a route takes of the node, and who may use it. Each route declares that where it is [listed](super::route).

use std::collections::HashMap;
use std::sync::LazyLock;

use axum::extract::{MatchedPath, Request};
use axum::http::Method;

use crate::messaging::phoenix;

/// The class of a route. It is an extension of each request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Class {
    pub(crate) needs_credentials: bool,
    pub(crate) serves_users: bool,
    /// Whether it is served when programs have used up all connections, as probes and operators are.
    pub(crate) may_use_reserve: bool,
    /// Whether its client keeps the connection, and so is admitted as a subscriber.
    pub(crate) stays: bool,
    /// The memory that its handler takes while it waits for a disk or a peer. It is reserved before.
    pub(crate) building_bytes: usize,
}

impl Class {
    /// For operators, with a small answer.
    pub(crate) const DEFAULT: Self = Self {
        needs_credentials: true,
        serves_users: false,
        may_use_reserve: true,
        stays: false,
        building_bytes: 0,
    };

    /// It reveals nothing. Health probes have no token.
    pub(crate) const fn open(mut self) -> Self {
        self.needs_credentials = false;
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

    /// Its answer is built from this many MiB of stored data.
    pub(crate) const fn building(mut self, mib: usize) -> Self {
        self.building_bytes = mib << 20;
        self
    }

    /// The class of a request that the router has matched. With a wrong method, it is that of the path's first route.
    pub(crate) fn of(request: &Request) -> Self {
        static CLASSES: LazyLock<HashMap<&str, Vec<(&str, Class)>>> = LazyLock::new(|| {
            let mut classes = HashMap::<_, Vec<_>>::new();
            let listed = super::all().into_iter().map(|it| (it.path, (it.method, it.class)));
            for (path, class) in listed.chain(phoenix::CLASSES.map(|(path, class)| (path, ("GET", class)))) {
                classes.entry(path).or_default().push(class);
            }
            classes
        });
        let path = request.extensions().get::<MatchedPath>();
        let Some(routes) = path.and_then(|path| CLASSES.get(path.as_str())) else {
            // The dashboard, or nothing.
            return Self::DEFAULT.for_users();
        };
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        let method = if reads { "GET" } else { request.method().as_str() };
        let route = routes.iter().find(|(known, _)| *known == method).or(routes.first());
        let class = route.map_or(Self::DEFAULT, |(_, class)| *class);
        // A request that waits for a result would keep a place of the reserve.
        match reads && request.uri().query().is_some_and(|query| query.contains("wait=")) {
            true => class.for_programs(),
            false => class,
        }
    }

    /// The class that was [found](Self::of) for a request.
    pub(crate) fn noted(request: &Request) -> Self {
        request.extensions().get().copied().unwrap_or(Self::DEFAULT)
    }
}
