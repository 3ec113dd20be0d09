//! Three servers of NATS in a full mesh, with default settings.

use std::path::Path;

use anyhow::Context;
use bellwether_tests::program::find_installed;

use crate::arguments::PROCESSES;
use crate::servers::{Servers, free_address};

pub(crate) const PROGRAM: &str = "nats-server";

/// Starts the servers.
pub(crate) async fn start(folder: &Path) -> anyhow::Result<Servers> {
    let program = find_installed(PROGRAM).with_context(|| format!("{PROGRAM} is not installed"))?;
    let mut servers = Servers::default();
    let mut routes: Vec<String> = Vec::new();
    for index in 0..PROCESSES {
        let [client, route] = [free_address(), free_address()];
        let route = format!("nats://{route}");
        let mut words = vec![
            "--addr".to_owned(),
            client.ip().to_string(),
            "--port".to_owned(),
            client.port().to_string(),
            "--name".to_owned(),
            index.to_string(),
            "--cluster_name".to_owned(),
            "bench".to_owned(),
            "--cluster".to_owned(),
            route.clone(),
        ];
        if !routes.is_empty() {
            words.extend(["--routes".to_owned(), routes.join(",")]);
        }
        servers.add(&program, &words, client, folder, &[]).await?;
        routes.push(route);
    }
    Ok(servers)
}
