//! Asks a node. Its answer is printed as JSON, or for people as a table or a text.

use std::fmt::Display;
use std::time::Duration;

use bellwether_client::{CallError, Client, Options};
use bytes::Bytes;
use clap::Args;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::connect::ConnectOptions;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::output::{self, Format, OutputOptions, Paint};
use crate::runtime::block_on;
use crate::table::{self, Columns};

const FIELDS: Columns = Columns("SETTING=name VALUE");

/// The options of the commands that ask a node: which one, and how its answer is printed.
#[derive(Debug, Args)]
pub(crate) struct NodeOptions {
    #[command(flatten)]
    output: OutputOptions,
    #[command(flatten)]
    node: ConnectOptions,
}

/// The method of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Method {
    Get,
    Put,
    Post,
    Delete,
}

/// The answer to a request, and how it is printed.
pub(crate) struct Answer {
    json: Box<RawValue>,
    format: Format,
}

impl NodeOptions {
    pub(crate) fn format(&self) -> Format {
        self.output.format
    }

    /// Whether options, the environment or a context name a node, or fail to.
    pub(crate) fn is_named(&self) -> bool {
        !matches!(self.node.node(), Ok(None))
    }

    /// The two parts, for commands that also print messages.
    pub(crate) fn into_parts(self) -> (ConnectOptions, OutputOptions) {
        (self.node, self.output)
    }

    /// Connects to the node, without retries.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        self.node.connect().await
    }

    /// Connects to the node, and runs `command` to its end.
    pub(crate) fn with_client<T>(&self, command: impl AsyncFnOnce(Client) -> Result<T, Failure>) -> Result<T, Failure> {
        block_on(async { command(self.connect().await?).await })
    }

    /// Like [`with_client`](Self::with_client). A command that `is_lasting` [waits for its node](ConnectOptions::connect_lasting).
    pub(crate) fn with_lasting_client<T>(
        &self,
        is_lasting: bool,
        command: impl AsyncFnOnce(Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        block_on(async { command(self.node.connect_lasting(is_lasting).await?).await })
    }

    /// A client with further options, which connects at its first request.
    pub(crate) fn client_with(&self, change: impl FnOnce(Options) -> Options) -> Result<Client, Failure> {
        self.node.client_with(change)
    }

    /// A client that connects at its first request.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.node.client()
    }

    /// Connects to the node for a call whose answer may take up to `timeout`.
    pub(crate) async fn connect_with_timeout(&self, timeout: Duration) -> Result<Client, Failure> {
        self.node.connect_with_timeout(timeout).await
    }

    /// Sends a request through a client that is connected already.
    pub(crate) async fn send(
        &self,
        client: &Client,
        method: Method,
        path_and_query: &str,
        body: impl Into<Bytes>,
    ) -> Result<Answer, CallError> {
        if !matches!(method, Method::Get) {
            client.reach().await?;
        }
        let json: Box<RawValue> = match method {
            Method::Get => {
                let (json, is_complete) = client.get_available(path_and_query).await?;
                if !is_complete {
                    print_stderr(
                        "the list is incomplete: a node has not answered in time, there is too much, or some is denied",
                    );
                }
                json
            }
            Method::Put => client.put(path_and_query, body).await?,
            Method::Post => client.post(path_and_query, body).await?,
            Method::Delete => client.delete(path_and_query).await?,
        };
        let format = self.output.format;
        let answer = Answer { json, format };
        if matches!(method, Method::Put) {
            answer.print_warning();
        }
        Ok(answer)
    }

    /// Connects to the node, and sends a single request.
    pub(crate) fn ask(&self, method: Method, path_and_query: &str, body: impl Into<Bytes>) -> Result<Answer, Failure> {
        self.with_client(async |client| Ok(self.send(&client, method, path_and_query, body).await?))
    }

    /// Sends a single `POST` request without a body, whose answer may take up to `timeout`.
    pub(crate) fn post_with_timeout(&self, path: &str, timeout: Duration) -> Result<Answer, Failure> {
        block_on(async {
            let client = self.connect_with_timeout(timeout).await?;
            Ok(self.send(&client, Method::Post, path, "").await?)
        })
    }

    /// Fetches a list and prints it.
    pub(crate) fn print_list(&self, path_and_query: &str, columns: Columns) -> Result<(), Failure> {
        self.ask(Method::Get, path_and_query, "")?.print_list(columns)
    }
}

impl Answer {
    /// Parses the part of the answer that a command needs.
    pub(crate) fn parse<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Failure> {
        serde_json::from_str(self.json.get()).map_err(|_| unexpected())
    }

    /// Prints what the node warns of in the settings that it was sent, such as patterns that match nothing.
    pub(crate) fn print_warning(&self) {
        #[derive(Deserialize)]
        struct Warned {
            warning: Option<String>,
        }

        if let Ok(Warned { warning }) = self.parse() {
            print_warnings(warning);
        }
    }

    /// Prints the JSON unchanged, so that programs get exactly what HTTP returns; for people, calls `print_text`.
    pub(crate) fn print(&self, print_text: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
        match self.format {
            Format::Json => output::print(self.json.get()),
            Format::Text => print_text(),
        }
    }

    /// Prints a list as a table.
    pub(crate) fn print_list(&self, columns: Columns) -> Result<(), Failure> {
        self.print(|| print_table(columns, &self.parse::<Vec<Value>>()?))
    }

    /// Prints a single object as a table of one row.
    pub(crate) fn print_row(&self, columns: Columns) -> Result<(), Failure> {
        self.print(|| print_table(columns, &[self.parse::<Value>()?]))
    }

    /// Prints the list in a field of an object as a table.
    pub(crate) fn print_field(&self, name: &str, columns: Columns) -> Result<(), Failure> {
        self.print(|| match self.parse::<Value>()?.get(name) {
            Some(Value::Array(rows)) => print_table(columns, rows),
            _ => Err(unexpected()),
        })
    }

    /// Prints the answer as text.
    pub(crate) fn print_as(&self, text: impl Display) -> Result<(), Failure> {
        self.print(|| output::print(text.to_string()))
    }
}

/// The fields of a request.
pub(crate) type Fields = Map<String, Value>;

/// The fields that have a value.
pub(crate) fn given<const N: usize>(fields: [(&str, Option<Value>); N]) -> Fields {
    let given = fields
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?)));
    given.collect()
}

fn unexpected() -> Failure {
    Failure::new("the node's response does not have the expected form: is it older than this program?")
}

/// Prints fields of an object as a table, each in a row. `names` has their order; absent ones are left out.
pub(crate) fn print_fields(object: &Value, names: &str) -> Result<(), Failure> {
    let rows = names.split(' ').filter_map(|name| {
        let value = object.get(name)?;
        // Else numbers would align all values to the right.
        let number = value.as_number().map(ToString::to_string);
        Some(json!({"name": name, "value": number.map_or(value.clone(), Value::from)}))
    });
    print_table(FIELDS, &rows.collect::<Vec<_>>())
}

/// Prints a list of a node as a table. Fails if it has anything but objects.
pub(crate) fn print_table(columns: Columns, rows: &[Value]) -> Result<(), Failure> {
    if !rows.iter().all(Value::is_object) {
        return Err(unexpected());
    }
    output::write(table::render(columns, rows, Paint::for_stdout(), output::columns()))
}
