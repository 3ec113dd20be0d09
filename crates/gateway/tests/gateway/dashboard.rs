use bellwether_access::Policy;
use bellwether_tests::Client;
use bellwether_tests::deadline::soon;
use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::Incoming;

use crate::access;
use crate::server::TestServer;

async fn get(client: &mut Client, path: &str, headers: &[(&str, &str)]) -> (Response<()>, String) {
    let response: Response<Incoming> = client.begin("GET", path, headers, "").await;
    let (parts, body) = response.into_parts();
    let body = soon("the body", body.collect()).await.unwrap().to_bytes();
    (
        Response::from_parts(parts, ()),
        String::from_utf8(body.to_vec()).unwrap(),
    )
}

fn header<'a>(response: &'a Response<()>, name: &str) -> &'a str {
    response.headers().get(name).map_or("", |value| value.to_str().unwrap())
}

#[tokio::test]
async fn the_files_are_served_with_their_types_and_a_strict_policy() {
    let (_server, mut client) = TestServer::with_client().await;
    for (path, content_type, part) in [
        ("/dashboard", "text/html; charset=utf-8", "<title>Bellwether</title>"),
        ("/dashboard/style.css", "text/css; charset=utf-8", ":root"),
        ("/dashboard/main.js", "text/javascript; charset=utf-8", "import "),
        ("/dashboard/icon.svg", "image/svg+xml", "<svg"),
    ] {
        let (response, body) = get(&mut client, path, &[]).await;
        assert_eq!(response.status(), 200, "{path}");
        assert_eq!(header(&response, "content-type"), content_type, "{path}");
        assert!(body.contains(part), "{path}: {body:.80}");
        let policy = header(&response, "content-security-policy");
        for rule in [
            "default-src 'none'",
            "script-src 'self'",
            "connect-src 'self'",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
        ] {
            assert!(
                policy.split(';').any(|part| part.trim() == rule),
                "{path}: {rule} in {policy}"
            );
        }
        assert!(!policy.contains("unsafe") && !policy.contains('*'), "{policy}");
        assert_eq!(header(&response, "x-content-type-options"), "nosniff", "{path}");
        assert_eq!(header(&response, "referrer-policy"), "same-origin", "{path}");
        assert_eq!(header(&response, "cache-control"), "no-cache", "{path}");
    }
}

#[tokio::test]
async fn a_cached_file_is_not_sent_again() {
    let (_server, mut client) = TestServer::with_client().await;
    let (first, _) = get(&mut client, "/dashboard/main.js", &[]).await;
    let tag = header(&first, "etag").to_owned();
    let (other, _) = get(&mut client, "/dashboard/style.css", &[]).await;
    assert_ne!(header(&other, "etag"), tag);
    let (again, body) = get(&mut client, "/dashboard/main.js", &[("if-none-match", &tag)]).await;
    assert_eq!(
        (again.status().as_u16(), body.as_str(), header(&again, "etag")),
        (304, "", tag.as_str())
    );
    assert!(!header(&again, "content-security-policy").is_empty());
    let older = [("if-none-match", "\"of an older version\"")];
    let (changed, body) = get(&mut client, "/dashboard/main.js", &older).await;
    assert_eq!(changed.status(), 200);
    assert!(!body.is_empty());
}

#[tokio::test]
async fn browsers_are_redirected_to_the_page_and_programs_get_the_list() {
    let (_server, mut client) = TestServer::with_client().await;
    let browser = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
    let (response, _) = get(&mut client, "/", &[("accept", browser)]).await;
    assert_eq!(response.status(), 303);
    assert_eq!(
        (header(&response, "location"), header(&response, "vary")),
        ("dashboard", "accept")
    );
    for accept in ["*/*", "text/plain", "application/json"] {
        let (response, body) = get(&mut client, "/", &[("accept", accept)]).await;
        assert_eq!(
            (response.status().as_u16(), header(&response, "content-type")),
            (200, "text/plain; charset=utf-8"),
            "{accept}"
        );
        assert!(body.contains("GET  /dashboard "), "{accept}");
    }
}

#[tokio::test]
async fn unknown_files_and_methods_are_refused() {
    let (_server, mut client) = TestServer::with_client().await;
    let refused = "
        GET /dashboard/nothing.js  | 404 unknown_path |
        GET /dashboard/..%2flib.rs | 404 unknown_path |
        GET /dashboard/index.html/ | 404 unknown_path |
        GET /dashboard/a/b         | 404 unknown_path |
        GET /dashboard/            | 404 unknown_path |
        POST /dashboard            | 405 wrong_method | does not take POST
    ";
    client.expect_errors(refused).await;
    let answer = client.send("GET", "/dashboard", &[("host", "evil.example")], "").await;
    answer.expect_error("421 bad_host", "must be an IP address or localhost");
    let foreign = [("origin", "http://evil.example")];
    let answer = client.send("GET", "/dashboard/main.js", &foreign, "").await;
    answer.expect_error("403 bad_origin", "another origin");
}

/// The files contain no data and need no token. The data that they request does.
#[tokio::test]
async fn the_page_needs_no_token_but_its_data_does() {
    let server = access::server(Policy::closed()).await;
    let mut client = server.client().await;
    for path in ["/dashboard", "/dashboard/main.js"] {
        assert_eq!(client.get(path).await.status, 200, "{path}");
    }
    for path in [
        "/v1/mesh",
        "/v1/mesh?format=sse",
        "/v1/members",
        "/v1/alerts",
        "/v1/subscribe?pattern=alerts/*",
    ] {
        client.get(path).await.expect_error("401 unauthenticated", "");
    }
}
