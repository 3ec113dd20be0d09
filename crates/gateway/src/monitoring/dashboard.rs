//! `GET /dashboard`: a web page on which any node shows the whole mesh.
//!
//! The files are compiled into the program and contain no data, so they need no authentication. The page requests its
//! data with the credentials of its user, and only from its own node. There is no build step: browsers run the files in
//! `dashboard/` as they are.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bellwether_delivery::{Reason, Refusal};
use bytes::Bytes;

use crate::http::request::{InPath, header_items, path_parameter};
use crate::routes::list_routes;

/// Allows only these files and this node. Text can never become HTML or a script, even if one of the files tries.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const ICON: &str = "image/svg+xml";

/// The page at `/dashboard`.
const PAGE: &str = "index.html";

macro_rules! files {
    ($($name:literal: $content_type:expr),+ $(,)?) => {
        [$(File {
            name: $name,
            content_type: $content_type,
            content: include_bytes!(concat!("dashboard/", $name)),
        }),+]
    };
}

/// All files of the dashboard.
const FILES: [File; 64] = files![
    "index.html": HTML,
    "style.css": STYLE,
    "icon.svg": ICON,
    "account.js": SCRIPT,
    "actions.js": SCRIPT,
    "address.js": SCRIPT,
    "alerts.js": SCRIPT,
    "badge.js": SCRIPT,
    "chain.js": SCRIPT,
    "connection.js": SCRIPT,
    "dead_letters.js": SCRIPT,
    "dismissals.js": SCRIPT,
    "dom.js": SCRIPT,
    "endpoints.js": SCRIPT,
    "event_stream.js": SCRIPT,
    "findings.js": SCRIPT,
    "folds.js": SCRIPT,
    "form_dialog.js": SCRIPT,
    "format.js": SCRIPT,
    "gaps.js": SCRIPT,
    "groups.js": SCRIPT,
    "host_plots.js": SCRIPT,
    "hosts.js": SCRIPT,
    "instance_names.js": SCRIPT,
    "instances.js": SCRIPT,
    "keys.js": SCRIPT,
    "lines.js": SCRIPT,
    "links.js": SCRIPT,
    "lives.js": SCRIPT,
    "load_plot.js": SCRIPT,
    "loader.js": SCRIPT,
    "logs.js": SCRIPT,
    "main.js": SCRIPT,
    "members.js": SCRIPT,
    "mesh.js": SCRIPT,
    "message.js": SCRIPT,
    "metrics.js": SCRIPT,
    "moment.js": SCRIPT,
    "node.js": SCRIPT,
    "notices.js": SCRIPT,
    "pages.js": SCRIPT,
    "past.js": SCRIPT,
    "plot.js": SCRIPT,
    "processes.js": SCRIPT,
    "publish_form.js": SCRIPT,
    "recall.js": SCRIPT,
    "retry.js": SCRIPT,
    "selection_form.js": SCRIPT,
    "sending.js": SCRIPT,
    "series.js": SCRIPT,
    "services.js": SCRIPT,
    "silences.js": SCRIPT,
    "snapshots.js": SCRIPT,
    "story.js": SCRIPT,
    "streams.js": SCRIPT,
    "subscriptions.js": SCRIPT,
    "tail.js": SCRIPT,
    "theme.js": SCRIPT,
    "timeline.js": SCRIPT,
    "token.js": SCRIPT,
    "topology.js": SCRIPT,
    "trends.js": SCRIPT,
    "verdict.js": SCRIPT,
    "zones.js": SCRIPT,
];

struct File {
    name: &'static str,
    content_type: &'static str,
    content: &'static [u8],
}

list_routes! {
    /// The dashboard
    GET "/dashboard" dashboard = page, is unchecked;

    /// A file of the dashboard
    GET "/dashboard/{file}" dashboard_file = file, is unchecked;
}

async fn page(headers: HeaderMap) -> Response {
    serve(PAGE, &headers)
}

async fn file(name: InPath, headers: HeaderMap) -> Result<Response, Refusal> {
    Ok(serve(&path_parameter(name)?, &headers))
}

fn serve(name: &str, headers: &HeaderMap) -> Response {
    static ETAGS: LazyLock<[HeaderValue; FILES.len()]> = LazyLock::new(|| FILES.each_ref().map(|file| file.etag()));

    let Some((file, etag)) = FILES.iter().zip(ETAGS.iter()).find(|(file, _)| file.name == name) else {
        let words = "the dashboard has no such file; it is at /dashboard";
        return Refusal::new(Reason::UnknownPath, words).into_response();
    };
    let mut response = match has_current(headers, etag) {
        true => StatusCode::NOT_MODIFIED.into_response(),
        false => (
            [(header::CONTENT_TYPE, file.content_type)],
            Bytes::from_static(file.content),
        )
            .into_response(),
    };
    for (name, value) in [
        // Revalidated every time, so that a page never mixes files of two versions.
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        // Without TLS, only this tells the node that a request comes from its own page.
        (header::REFERRER_POLICY, "same-origin"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response.headers_mut().insert(header::ETAG, etag.clone());
    response
}

/// Whether the browser already has the file.
fn has_current(headers: &HeaderMap, etag: &HeaderValue) -> bool {
    header_items(headers, header::IF_NONE_MATCH)
        .map(|known| known.trim_start_matches("W/"))
        .any(|known| known == "*" || known.as_bytes() == etag.as_bytes())
}

impl File {
    /// A hash of the content as the `ETag`. It need not resist attacks, since all files are our own.
    fn etag(&self) -> HeaderValue {
        let mut hasher = DefaultHasher::new();
        self.content.hash(&mut hasher);
        let etag = format!("\"{:016x}\"", hasher.finish());
        etag.try_into().unwrap_or(HeaderValue::from_static("\"\""))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    fn text(file: &File) -> &'static str {
        std::str::from_utf8(file.content).unwrap()
    }

    #[test]
    fn every_file_of_the_folder_is_served() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/monitoring/dashboard");
        let found: BTreeSet<String> = std::fs::read_dir(folder)
            .unwrap()
            .map(|file| file.unwrap().file_name().into_string().unwrap())
            .collect();
        let served: BTreeSet<String> = FILES.iter().map(|file| file.name.to_owned()).collect();
        assert_eq!(served, found);
    }

    #[test]
    fn all_files_and_only_those_are_referenced() {
        let names: BTreeSet<&str> = FILES.iter().map(|file| file.name).collect();
        let mut named = BTreeSet::from([PAGE]);
        for file in &FILES {
            for opening in [" from './", "=\"dashboard/"] {
                for part in text(file).split(opening).skip(1) {
                    named.insert(part.split(['\'', '"']).next().unwrap());
                }
            }
        }
        assert_eq!(named, names, "no file too few, none too many");
    }

    #[test]
    fn no_file_inserts_html_or_refers_to_another_host() {
        for file in &FILES {
            for danger in [
                "innerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "document.write",
                "eval(",
                "new Function",
                "style=\"",
            ] {
                assert!(!text(file).contains(danger), "{danger} in {}", file.name);
            }
            for part in text(file).split("://").skip(1) {
                assert!(
                    part.starts_with("www.w3.org/2000/svg"),
                    "another host in {}: {part:.40}",
                    file.name
                );
            }
        }
    }

    #[test]
    fn an_etag_matches_in_a_list_and_as_a_weak_one() {
        let etag = HeaderValue::from_static("\"1\"");
        for (given, known) in [
            ("\"1\"", true),
            ("W/\"1\"", true),
            ("\"0\", \"1\"", true),
            ("*", true),
            ("\"11\"", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(header::IF_NONE_MATCH, given.parse().unwrap())]);
            assert_eq!(has_current(&headers, &etag), known, "{given}");
        }
        assert!(!has_current(&HeaderMap::new(), &etag));
    }
}
