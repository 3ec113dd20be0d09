//! Puts real names into the remedies of the table, so that their commands can be pasted.
//!
//! A placeholder is a word of capitals in a command between backticks. `KEY` is the key of the alert, and `NODE` each node that
//! has the problem. Any other, such as `STORE`, is the field of the context with that name in lower case, or else the subject.

use serde_json::Value;

use crate::problem::REMEDY;
use crate::words::shortened;
use crate::{Kind, Problem};

impl Problem {
    /// What to do: its own remedy, or that of its row with real names.
    pub fn advice(&self) -> String {
        if let Some(own) = self.context.get(REMEDY).and_then(Value::as_str) {
            return own.to_owned();
        }
        let parts = self.kind.row().remedy.split('`').zip([false, true].into_iter().cycle());
        parts
            .map(|(part, is_command)| {
                if is_command {
                    self.commands(part)
                } else {
                    part.to_owned()
                }
            })
            .collect()
    }

    /// A command that takes a node is given once for each node.
    fn commands(&self, template: &str) -> String {
        let mut nodes = Vec::from_iter(self.nodes.iter().map(|node| node.as_str()));
        if nodes.is_empty() {
            nodes.push(self.name_for("NODE"));
        }
        let key = if self.kind == Kind::Other {
            self.subject.clone()
        } else {
            self.key()
        };
        let mut commands = Vec::from_iter(nodes.into_iter().map(|node| {
            command(template, |placeholder| match placeholder {
                "KEY" => &key,
                "NODE" => node,
                other => self.name_for(other),
            })
        }));
        commands.sort();
        commands.dedup();
        shortened(commands, ", ")
    }

    fn name_for(&self, placeholder: &str) -> &str {
        let field = self.context.get(&placeholder.to_ascii_lowercase());
        field.and_then(Value::as_str).unwrap_or(&self.subject)
    }
}

/// A command between backticks, with a name for each placeholder. A shell reads each name as one argument.
pub fn command<'a>(template: &str, name_for: impl Fn(&str) -> &'a str) -> String {
    let mut words = Vec::from_iter(template.split(' '));
    // A name that begins with `-` is never the value of an option in our own commands, so it can follow `--`.
    let looks_like_option = |word: &&str| is_placeholder(word) && name_for(word).starts_with('-');
    if template.starts_with("bellwether ") && words.iter().any(looks_like_option) {
        words.push("--");
        words.sort_by_key(|word| is_placeholder(word));
    }
    let filled = words.into_iter().map(|word| {
        if is_placeholder(word) {
            quoted(name_for(word))
        } else {
            word.to_owned()
        }
    });
    format!("`{}`", Vec::from_iter(filled).join(" "))
}

fn is_placeholder(word: &str) -> bool {
    word.len() > 1 && word.bytes().all(|byte| byte.is_ascii_uppercase())
}

/// Programs choose the names of services and the keys of alerts, which may have any characters.
fn quoted(name: &str) -> String {
    if !name.is_empty()
        && name
            .chars()
            .all(|letter| letter.is_alphanumeric() || "-_./:@".contains(letter))
    {
        return name.to_owned();
    }
    // A backtick would seem to end the command, and a control character cannot be shown.
    let is_unfit = |letter: char| letter == '`' || letter.is_control();
    if !name.contains(is_unfit) {
        return format!("'{}'", name.replace('\'', r"'\''"));
    }
    let escaped = name.as_bytes().escape_ascii().to_string();
    format!("$'{}'", escaped.replace('`', r"\x60").replace(r"\'", r"\x27"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_of_any_row_keeps_a_placeholder() {
        for kind in Kind::ALL {
            let advice = Problem::new(kind, "db", "").advice();
            let commands = advice.split('`').skip(1).step_by(2);
            let mut words = commands.flat_map(|command| command.split([' ', '=', ':', '/']));
            assert!(!words.any(is_placeholder), "{advice}");
        }
    }

    #[test]
    fn a_name_stays_one_argument() {
        for (name, arguments) in [
            ("db", "db --forget"),
            ("NODE", "NODE --forget"),
            ("-db", "--forget -- -db"),
            (r"my\x2ddata", r"'my\x2ddata' --forget"),
            ("ann's $HOME", r"'ann'\''s $HOME' --forget"),
            ("`id`'\n", r"$'\x60id\x60\x27\n' --forget"),
        ] {
            let advice = Problem::new(Kind::ServiceHealthFailure, name, "").advice();
            assert!(
                advice.ends_with(&format!("`bellwether services {arguments}`")),
                "{advice}"
            );
        }
    }
}
