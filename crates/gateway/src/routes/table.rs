//! Finds the route of a request, and the parameters in its path.

use std::sync::LazyLock;

use axum::extract::Request;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};
use bellwether_delivery::{Reason, Refusal};

use super::{Class, Route};
use crate::messaging::{phoenix, search, socket};
use crate::monitoring::dashboard;

/// The routes of each path, with the beginning of the path up to its first parameter. No two paths match one request.
static TABLE: LazyLock<Vec<(&str, Vec<Route>)>> = LazyLock::new(|| {
    let mut table = Vec::<(&str, Vec<Route>)>::new();
    for route in [super::all(), phoenix::routes(), dashboard::routes()]
        .into_iter()
        .flatten()
    {
        match table.iter_mut().find(|(_, routes)| routes[0].path == route.path) {
            Some((_, routes)) => routes.push(route),
            None => table.push((route.path.split('{').next().unwrap_or_default(), vec![route])),
        }
    }
    table
});

/// What the table has for a request.
#[derive(Clone, Copy)]
pub(crate) struct Found {
    pub(crate) route: Option<&'static Route>,
    /// With a wrong method, it is the class of the path's first route.
    pub(crate) class: Class,
    of_path: &'static [Route],
}

/// Finds the route of a request. That of `GET` also takes `HEAD`.
pub(crate) fn find(request: &Request) -> Found {
    let (method, uri) = (request.method(), request.uri());
    let path = uri.path();
    let mut likely = TABLE.iter().filter(|(beginning, _)| path.starts_with(beginning));
    let of_path = likely.find(|(_, routes)| match_path(routes[0].path, path, |_, _| ()));
    let of_path = of_path.map_or(&[][..], |(_, routes)| routes);
    let reads = matches!(*method, Method::GET | Method::HEAD);
    let method = if reads { "GET" } else { method.as_str() };
    let route = of_path.iter().find(|route| route.method == method);
    let class = match route.or(of_path.first()) {
        None => Class::DEFAULT.for_users(),
        Some(route) if route.class.searches && search::ends_by_itself(request) => Class {
            may_use_reserve: true,
            stays: false,
            ..route.class
        },
        Some(route) if route.path == socket::PATH && socket::is_binary(request.headers()) => Class {
            subscribes_later: true,
            ..route.class
        },
        // A request that waits for a result would keep a place of the reserve.
        Some(route) if reads && uri.query().is_some_and(|query| query.contains("wait=")) => route.class.for_programs(),
        Some(route) => route.class,
    };
    Found { route, class, of_path }
}

impl Found {
    /// The answer to a request without a route.
    pub(crate) fn refusal(&self, request: &Request) -> Response {
        let (method, path) = (request.method(), request.uri().path());
        if self.of_path.is_empty() {
            let advice = match path {
                _ if path.starts_with("/v1/publish/") => {
                    "the instance comes before the topic, as in /v1/publish/events/signups:new"
                }
                _ if path.starts_with("/v1/subscribe/") => {
                    "patterns are in the query, as in /v1/subscribe?pattern=events/signups:*"
                }
                _ => "GET / lists the paths",
            };
            let words = format!("nothing is at {path}; {advice}");
            return Refusal::new(Reason::UnknownPath, words).into_response();
        }
        let allowed = Vec::from_iter(self.of_path.iter().map(|route| route.method.replace("GET", "GET,HEAD")));
        let words = format!("{path} does not take {method}; GET / lists the paths and their methods");
        (
            [(header::ALLOW, allowed.join(","))],
            Refusal::new(Reason::WrongMethod, words),
        )
            .into_response()
    }
}

/// Whether the path of a request matches that of a route. Calls `found` with the name and the text of each parameter: `{name}` is a
/// segment, and `{*name}` the rest. The last parameter of a path is never empty.
pub(crate) fn match_path<'a>(
    mut of_route: &'a str,
    mut path: &'a str,
    mut found: impl FnMut(&'a str, &'a str),
) -> bool {
    let position = |text: &str, sign| text.bytes().position(|byte| byte == sign).unwrap_or(text.len());
    loop {
        let (literal, parameter) = of_route.split_at(position(of_route, b'{'));
        let Some(rest) = path.strip_prefix(literal) else {
            return false;
        };
        if parameter.is_empty() || rest.is_empty() {
            return parameter.is_empty() && rest.is_empty();
        }
        let end = position(parameter, b'}');
        let (name, length) = match parameter[1..end].strip_prefix('*') {
            Some(name) => (name, rest.len()),
            None => (&parameter[1..end], position(rest, b'/')),
        };
        found(name, &rest[..length]);
        (of_route, path) = (&parameter[end + 1..], &rest[length..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_one_segment_or_the_rest() {
        for (of_route, path, expected) in [
            ("/a", "/a", Some("")),
            ("/a", "/a/", None),
            ("/a/{b}", "/a/x%2Fy", Some("b=x%2Fy ")),
            ("/a/{b}", "/a/", None),
            ("/a/{b}", "/a/x/", None),
            ("/a/{b}/c", "/a//c", Some("b= ")),
            ("/a/{b}/c", "/a/x", None),
            ("/a/{b}/{*c}", "/a/x/y/z/", Some("b=x c=y/z/ ")),
            ("/a/{b}/{*c}", "/a/x/", None),
            ("/a/{b}", "/a/{é}", Some("b={é} ")),
        ] {
            let mut found = String::new();
            let is_match = match_path(of_route, path, |name, text| found += &format!("{name}={text} "));
            assert_eq!(is_match.then_some(found.as_str()), expected, "{path} for {of_route}");
        }
    }

    #[tokio::test]
    async fn a_slip_in_a_path_is_answered_with_the_right_form() {
        for (path, right) in [
            ("/v1/publish/a:b", "/v1/publish/events/"),
            ("/v1/subscribe/events/a", "?pattern="),
        ] {
            let request = Request::post(path).body(axum::body::Body::empty()).unwrap();
            let refusal = find(&request).refusal(&request);
            assert_eq!(refusal.status(), 404);
            let words = axum::body::to_bytes(refusal.into_body(), 1024).await.unwrap();
            assert!(String::from_utf8_lossy(&words).contains(right), "{words:?}");
        }
    }

    #[test]
    fn no_path_hides_another() {
        let paths = || TABLE.iter().map(|(_, routes)| routes[0].path);
        for path in paths() {
            let matching = paths().filter(|other| match_path(other, path, |_, _| ()));
            assert_eq!(Vec::from_iter(matching), [path]);
        }
    }
}
