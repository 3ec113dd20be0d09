//! Hints for command lines that people type from habits with other programs.

use bellwether_message::{Instance, Topic};

/// What was probably meant by a command line that is refused. `words` are without the name of the program.
pub(super) fn hint(words: &[String]) -> Option<String> {
    let mut words: &[&str] = &words.iter().map(String::as_str).collect::<Vec<_>>();
    // All options before the command have a value.
    while let [option, rest @ ..] = words
        && option.starts_with("--")
    {
        words = rest.get(usize::from(!option.contains('='))..)?;
    }
    let instead = |command: &str| Some(format!("use `bellwether {command}`"));
    match *words {
        ["ls" | "list", ..] => Some(
            "`bellwether members` lists the nodes; `streams`, `kv`, `groups` and `alerts` list the others".to_owned(),
        ),
        ["stop" | "shutdown", ..] => instead("leave"),
        ["join", ..] => instead("start --seed HOST"),
        ["start", ref rest @ ..] if rest.iter().any(|word| word.starts_with("--join")) => instead("start --seed HOST"),
        ["nodes", ..] => instead("members"),
        ["status", ..] => instead("doctor"),
        ["groups", "create" | "add", ..] => instead("groups set"),
        [command @ ("streams" | "groups"), "info", ..] => instead(&format!("{command} show")),
        ["publish", ..] => instead("pub"),
        ["subscribe", ..] => instead("sub"),
        ["kv", "put", ..] => instead("kv set"),
        ["kv", "del" | "rm", ..] => instead("kv unset"),
        [
            command @ ("kv" | "streams" | "groups" | "processes" | "endpoints" | "thresholds" | "later"),
            "ls",
            ..,
        ] => instead(&format!("{command} list")),
        [command @ ("pub" | "sub" | "request" | "reply"), first, ..] => with_instance(command, first),
        _ => None,
    }
}

/// The right form of a command whose first argument is a topic or a pattern.
fn with_instance(command: &str, first: &str) -> Option<String> {
    let both = first
        .split_once('/')
        .filter(|(name, _)| name.parse::<Instance>().is_ok());
    let is_topic = first.contains([':', '.', '*']) && !first.starts_with('-') && first.parse::<Instance>().is_err();
    let (instance, topic) = both.or(is_topic.then_some(("events", first)))?;
    Some(format!(
        "the instance comes first, as an argument of its own: `bellwether {command} {instance} '{}'`",
        topic.escape_debug()
    ))
}

/// A warning about a topic whose levels seem to be joined by dots, as in NATS. It is valid all the same.
pub(crate) fn dots_warning(topic: &Topic) -> Option<String> {
    let text = topic.as_str();
    let meant = Topic::new(&text.replace('.', ":")).ok()?;
    let (first, _) = text.split_once('.').filter(|_| !text.contains(':'))?;
    Some(format!(
        "the topic `{text}` has one level, so the pattern `{first}:*` does not match it; levels are joined by `:`, as in `{meant}`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_topic_with_dots_and_one_level_is_warned_of() {
        let warning = |topic| dots_warning(&Topic::new(topic).unwrap());
        assert!(warning("orders.new").unwrap().ends_with("as in `orders:new`"));
        assert_eq!(
            ["orders", "hosts:db.example.org", "wait..."].map(warning),
            [None, None, None]
        );
    }
}
