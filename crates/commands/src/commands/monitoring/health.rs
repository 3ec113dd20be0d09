//! `bellwether health`: the health of the subscriptions of stores, with its history.

use bellwether_client::Path;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::Value;

use crate::ask::{Method, NodeOptions};
use crate::failure::Failure;
use crate::table::Columns;

const PATH: &str = "/v1/subscription_health";
const STORES: Columns =
    Columns("STORE=store_id SUBSCRIPTIONS=total_subscriptions HEALTHY DEGRADED FAILED REGISTERING UNKNOWN");
const SUBSCRIPTIONS: Columns = Columns(
    "SUBSCRIPTION=subscription_name HEALTH=current_status DELIVERY=emission LAST_EVENT AT=last_seen \
     ERRORS=error_count LAST_ERROR",
);
const CHANGES: Columns = Columns("AT FROM TO EVENT REASON");

/// Show or report the health of subscriptions to event stores
#[derive(Debug, Args)]
pub(crate) struct Health {
    /// Store whose subscriptions to list [default: all stores, with the number of their subscriptions]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    store: Option<String>,
    /// Subscription whose changes to list, the oldest first
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subscription: Option<String>,
    /// Report an event of the subscription to the mesh instead, such as `proxy_crashed`, which pauses it
    #[arg(long, value_name = "EVENT", requires = "subscription", value_parser = NonEmptyStringValueParser::new())]
    report: Option<String>,
    #[command(flatten)]
    node: NodeOptions,
}

impl Health {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let Some(store) = &self.store else {
            return self.node.print_list(PATH, STORES);
        };
        let path = Path::new(PATH).segment(store);
        let Some(subscription) = &self.subscription else {
            let answer = self.node.ask(Method::Get, &path, "")?;
            return answer.print_field("subscriptions", SUBSCRIPTIONS);
        };
        let path = path.segment(subscription);
        let Some(event) = &self.report else {
            let answer = self.node.ask(Method::Get, &path, "")?;
            return answer.print_field("changes", CHANGES);
        };
        let answer = self.node.ask(Method::Post, &path.segment(event), "")?;
        let is_disabled = answer.parse::<Value>()?["disabled"] == true;
        answer.print_as(if is_disabled { "disabled" } else { "reported" })
    }
}
