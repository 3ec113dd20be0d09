//! Themes for messages: `plain`, one line each in columns, or `classic`. On a terminal, messages are [`Brief`] if no
//! theme is given.

mod brief;
mod classic;
mod line;

use bellwether_message::{Instance, Pattern};

use self::brief::Brief;
use self::classic::Classic;
use self::line::Screen;
use crate::arguments::{self, SHARED_OPTIONS_ORDER};
use crate::failure::Failure;
use crate::message_line;
use crate::output::{self, Format, OutputOptions, Paint};

/// How messages are formatted as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Theme {
    /// One line per message, in columns
    Plain,
    /// Coloured lines, symbols and banners, as on the console of ExESDB
    Classic,
}

impl Theme {
    /// Renders messages for standard output.
    pub(crate) fn renderer(self) -> Renderer {
        match self {
            Self::Plain => Renderer::Plain(Paint::for_stdout()),
            Self::Classic => Renderer::Classic(Box::default()),
        }
    }
}

/// Renders messages in a theme.
#[derive(Debug)]
pub(crate) enum Renderer {
    Plain(Paint),
    Brief(Brief),
    Classic(Box<Classic>),
}

impl Renderer {
    /// Renders a message, given in its JSON form, as one or more lines without the last line break.
    pub(crate) fn render(&mut self, json: &[u8]) -> Result<String, serde_json::Error> {
        match self {
            Self::Plain(paint) => message_line::render(json, *paint),
            Self::Brief(brief) => brief.render(json),
            Self::Classic(classic) => classic.render(json, Screen::of_stdout()),
        }
    }

    /// The lines to print once a subscription to these patterns is live.
    pub(crate) fn greeting(&self, patterns: &[(Instance, Pattern)]) -> Vec<String> {
        match self {
            Self::Plain(_) | Self::Brief(_) if output::columns().is_none() => Vec::new(),
            Self::Plain(paint) => vec![message_line::titles(*paint, false)],
            Self::Brief(brief) => Vec::from_iter(brief.titles()),
            Self::Classic(_) => classic::subscribed(patterns, &std::process::id().to_string(), Screen::of_stdout()),
        }
    }
}

/// The options of the commands that print messages: `--format` and `--theme`.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct PrintOptions {
    #[command(flatten)]
    output: OutputOptions,
    /// Style of text output; coloured only on a terminal, and never if NO_COLOR is set. Without this, `sub` and `tail`
    /// begin with what has happened on a terminal [default: plain]
    #[arg(long, display_order = SHARED_OPTIONS_ORDER, value_enum)]
    theme: Option<Theme>,
    /// Whether a terminal gets what messages about alerts say in words, without their payloads.
    #[arg(skip)]
    has_alerts_in_words: bool,
}

impl PrintOptions {
    /// The options for the messages about alerts.
    pub(crate) fn of_alerts(output: OutputOptions, has_payloads: bool) -> Self {
        Self {
            output,
            theme: None,
            has_alerts_in_words: !has_payloads,
        }
    }

    /// Returns format and theme, or a usage error if they exclude each other.
    pub(crate) fn format_and_theme(self) -> Result<(Format, Theme), Failure> {
        match (self.output.format, self.theme.unwrap_or(Theme::Plain)) {
            (Format::Json, Theme::Classic) => Err(arguments::error(
                "`--theme classic` styles text output: it needs `--format text`, not `--format json`",
            )),
            valid => Ok(valid),
        }
    }

    /// Renders messages for standard output. On a terminal, if no theme is given, lines begin with what has happened;
    /// with `is_cut`, what does not fit is left out.
    pub(crate) fn renderer(self, is_cut: bool) -> Renderer {
        match self.theme {
            None if output::columns().is_some() => Renderer::Brief(Brief::new(is_cut, self.has_alerts_in_words)),
            theme => theme.unwrap_or(Theme::Plain).renderer(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn the_default_theme_is_plain() {
        for (line, expected) in [
            ("", (Format::Text, Theme::Plain)),
            ("--theme plain --format json", (Format::Json, Theme::Plain)),
            ("--theme classic", (Format::Text, Theme::Classic)),
        ] {
            let options: PrintOptions = parsed(line);
            assert_eq!(options.format_and_theme().unwrap(), expected, "{line}");
        }
    }
}
