//! `bellwether say`: publishes a typed message.

use bellwether_client::TypedDraft;
use bellwether_message::{Instance, Topic};
use clap::Args;

use crate::arguments::publishing::{AssuranceOptions, unreached_warning};
use crate::arguments::values::id;
use crate::ask::NodeOptions;
use crate::failure::{Failure, print_warnings};
use crate::input::Input;
use crate::output::{self, Format};

/// Publish a typed message, which the node completes and checks
#[derive(Debug, Args)]
pub(crate) struct Say {
    /// Instance to publish to, see `bellwether instances`
    instance: Instance,
    /// Event tag or type name
    #[arg(value_name = "TYPE")]
    tag: String,
    /// Message: JSON, `@FILE`, or `@-` for standard input
    #[arg(default_value = "{}")]
    json: Input,
    /// Topic to publish to [default: the usual topic of the type]
    #[arg(long)]
    topic: Option<Topic>,
    /// Correlation ID, shared by all messages that belong together
    #[arg(long, value_name = "ID", value_parser = id)]
    correlation_id: Option<String>,
    /// ID of the message that caused this one
    #[arg(long, value_name = "ID", value_parser = id)]
    causation_id: Option<String>,
    #[command(flatten)]
    assurance: AssuranceOptions,
    #[command(flatten)]
    node: NodeOptions,
}

impl Say {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let draft = self.draft()?;
        self.node.with_client(async |client| {
            client.reach().await?;
            let sent = client.publish_typed(&draft, &self.assurance.assurance()).await?;
            match (self.node.format(), &sent.published) {
                (Format::Json, _) => output::print(sent.answer.get())?,
                (Format::Text, Ok(published)) => output::print(published.id.to_string())?,
                (Format::Text, Err(_)) => {}
            }
            let published = sent.published?;
            print_warnings(unreached_warning(&published));
            print_warnings(published.warning);
            Ok(())
        })
    }

    fn draft(&self) -> Result<TypedDraft, Failure> {
        Ok(TypedDraft {
            topic: self.topic.clone(),
            correlation_id: self.correlation_id.clone(),
            causation_id: self.causation_id.clone(),
            json: self.json.read_json()?,
            ..TypedDraft::new(self.instance, &*self.tag)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn a_typed_message_has_the_given_attributes() {
        let say: Say = parsed("ex_esdb_health NodeHealth --topic a:b --correlation-id 7 --causation-id 6");
        let expected = TypedDraft {
            topic: Some(Topic::new("a:b").unwrap()),
            correlation_id: Some("7".into()),
            causation_id: Some("6".into()),
            json: "{}".into(),
            ..TypedDraft::new(Instance::Health, "NodeHealth")
        };
        assert_eq!(say.draft().unwrap(), expected);
    }
}
