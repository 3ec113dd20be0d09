//! Schemathesis generates valid and invalid requests from `/openapi.json`, and checks the responses against it.

use bellwether_tests::Lab;
use tokio::process::Command;

use crate::program::installed;

/// Number of generated requests per operation in the fuzzing phase.
const MAX_EXAMPLES: &str = "10";

/// Paths that are not tested. The responses of `/v1/watch/…`, `/v1/subscribe` and `/v1/mesh` do not end,
/// `/v1/socket` becomes a WebSocket, and `/v1/drain` and `/v1/leave` stop the node.
const LEFT_OUT: [&str; 7] = [
    "/v1/watch/backends",
    "/v1/watch/members",
    "/v1/subscribe",
    "/v1/socket",
    "/v1/mesh",
    "/v1/drain",
    "/v1/leave",
];

#[tokio::test]
async fn every_response_matches_the_openapi_document() {
    let lab = Lab::default();
    let node = lab.node("a").start().await;
    let mut command = Command::new(installed().join("python/bin/schemathesis"));
    command.args(["run", &format!("{}/openapi.json", node.url())]);
    for path in LEFT_OUT {
        command.args(["--exclude-path", path]);
    }
    // The paths of single types and helpers all have the same two handlers, so those for health stand for the others.
    command.args([
        "--exclude-path-regex",
        "^/v1/(messages|broadcast)/(?!\\{|health_update|health/component)",
    ]);
    command.args([
        "--checks",
        "not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance,\
         response_schema_conformance,unsupported_method,allow_header_conformance",
    ]);
    command.args(["--phases", "examples,coverage,fuzzing", "--max-examples", MAX_EXAMPLES]);
    command.args([
        "--seed",
        "1",
        "--request-timeout",
        "10",
        "--continue-on-failure",
        "--no-color",
    ]);
    command.current_dir(lab.folder()).kill_on_drop(true);
    let output = command
        .output()
        .await
        .unwrap_or_else(|err| panic!("cannot start schemathesis ({err}): run scripts/install-clients"));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{text}\n--- stderr\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(text.contains("cases:") || text.contains("passed"), "{text}");
    assert!(!text.contains("Tested: 0"), "{text}");
    assert_eq!(node.client().await.get("/healthz").await.status, 200);
}
