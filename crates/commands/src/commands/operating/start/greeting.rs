//! What `start` tells a person at a terminal, beside its log.

use std::convert::Infallible;
use std::io::IsTerminal;
use std::net::SocketAddr;

use bellwether::Node;
use bellwether_problems::words::shortened;

use crate::failure::print_stderr;

/// Says where the node listens, and then whom it has joined. `http` is the URL of its listener.
pub(super) async fn greet(node: &Node, http: Option<String>) -> Infallible {
    if std::io::stderr().is_terminal() {
        print_stderr(place(node.id().as_str(), node.listen_addr(), !node.seeds().is_empty()));
        if let Some(http) = http {
            print_stderr(format_args!(
                "Programs connect to {http}, and the dashboard is at {http}/dashboard"
            ));
        }
        if let Some(mesh) = node.internals().mesh() {
            mesh.joined().await;
            let _ = mesh.watch_members().wait_for(|members| members.len() > 1).await;
            let living = mesh.living();
            let others = living.iter().map(|(name, _)| name).filter(|name| *name != node.id());
            print_stderr(format_args!("In one mesh with {}.", shortened(others, ", ")));
        }
    }
    std::future::pending().await
}

fn place(name: &str, listen: Option<SocketAddr>, has_seeds: bool) -> String {
    match listen {
        None => format!("Node {name} runs without a mesh, since it has no secret."),
        Some(listen) if listen.ip().is_loopback() && !has_seeds => format!(
            "Node {name} listens on {listen}, where no other host reaches it. For other hosts, start it with --listen 0.0.0.0:{}",
            listen.port()
        ),
        Some(listen) => format!("Node {name} listens for other nodes on {listen}."),
    }
}
