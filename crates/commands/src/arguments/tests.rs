use super::*;

/// Splits a line as a shell does: at spaces, except between single quotes.
fn words(line: &str) -> impl Iterator<Item = OsString> {
    let parts = line.split('\'').enumerate();
    parts.flat_map(|(nth, part)| match nth % 2 {
        0 => part.split_whitespace().map(OsString::from).collect(),
        _ => vec![part.into()],
    })
}

/// Parses the arguments of one command, given without its name.
pub(crate) fn parsed<T: clap::Args>(line: &str) -> T {
    let command = T::augment_args(clap::Command::new("command").no_binary_name(true));
    let matches = command.try_get_matches_from(words(line));
    let arguments = matches.and_then(|matches| T::from_arg_matches(&matches));
    arguments.unwrap_or_else(|err| panic!("{line}: {err}"))
}

#[test]
fn the_command_line_definition_is_valid() {
    /// clap would mix up the values of a global option and of an argument with the same ID.
    fn check_ids(command: &clap::Command, program: &clap::Command) {
        for argument in command.get_arguments().filter(|argument| !argument.is_global_set()) {
            let is_taken = program
                .get_arguments()
                .any(|option| option.get_id() == argument.get_id());
            assert!(!is_taken, "{}: {}", command.get_name(), argument.get_id());
        }
        command
            .get_subcommands()
            .for_each(|command| check_ids(command, program));
    }
    check_ids(&program(), &program());
    program().debug_assert();
}

#[test]
fn every_command_has_examples_in_its_help() {
    fn check(command: &clap::Command) {
        let help = command.clone().render_long_help().to_string();
        assert!(
            help.contains("xample") || help.contains("See it work"),
            "{}",
            command.get_name()
        );
        for command in command.get_subcommands().filter(|command| command.get_name() != "help") {
            check(command);
        }
    }
    check(&program());
}

/// The help that a command line prints, and its exit code.
fn help_of(line: &str) -> (String, i32) {
    let err = parse(words(line)).unwrap_err();
    (err.to_string(), err.exit_code())
}

#[test]
fn the_short_help_fits_one_screen_and_says_where_the_other_commands_are() {
    let (help, code) = help_of("bellwether -h");
    assert_eq!(code, 0);
    assert_eq!(help_of("bellwether"), (help.clone(), 2));
    // The last line of the screen is for the prompt.
    assert!(help.lines().count() < 24, "{help}");
    assert!(help.lines().all(|line| line.len() <= 80), "{help}");
    for text in ["\n  alerts ", "\n  pub ", "\n  start ", "`bellwether --help` lists all"] {
        assert!(help.contains(text), "{text}: {help}");
    }
    assert!(help_of("bellwether alerts -h").0.contains("--since"));
}

#[test]
fn the_program_lists_every_command_in_its_group_on_one_line() {
    let (help, code) = help_of("bellwether --help");
    assert_eq!(code, 0);
    assert_eq!(help_of("bellwether help"), (help.clone(), 0));
    let manual = include_str!("../../../manual/reference/commands.md");
    let mut rest = &*help;
    for command in program().get_subcommands() {
        let (name, about) = (command.get_name(), command.get_about().unwrap());
        let line = format!("\n  {name:<11}  {about}\n");
        let at = rest.find(&line).unwrap_or_else(|| panic!("{line}{rest}"));
        assert!(line.len() - 2 <= 80, "it does not fit a terminal: {line}");
        assert!(!line.contains('`'), "a summary says what its own command does: {line}");
        rest = &rest[at + line.len() - 1..];
        assert!(manual.contains(&format!("`{name}`")), "the manual lacks {name}");
    }
    assert!(help.contains("\nCommands:\n\nEvery day\n  top "), "{help}");
    assert!(help.contains("\n\nOptions:\n      --ca <FILE> "), "{help}");
}

#[test]
fn connect_options_are_accepted_before_and_after_the_command() {
    let options = "--node unix:/n.sock --token-file f --ca ca.pem --context prod";
    let commands = ["alerts", "store verify --against http://127.0.0.1:7480"];
    let lines = commands.map(|command| [format!("{options} {command}"), format!("{command} {options}")]);
    for line in lines.concat() {
        let arguments = std::iter::once("bellwether".into()).chain(words(&line));
        let command = format!("{:?}", parse(arguments).unwrap());
        let expected = format!("node: {:?}", parsed::<ConnectOptions>(options));
        assert!(command.contains(&expected), "{expected}: {command}");
    }
}

/// The error of a command line that is refused before a node is dialed.
fn refusal(line: &str) -> String {
    let line = format!("bellwether --node unix:/nowhere/node.sock {line}");
    match parse(words(&line)).map(Command::run) {
        Err(err) => {
            assert_eq!(err.exit_code(), 2, "{line}");
            err.to_string()
        }
        Ok(Err(Failure::Usage(err))) => format!("{err:#}"),
        Ok(other) => panic!("{line}: {other:?}"),
    }
}

/// Command lines that are refused, each with a part of its error.
const REFUSED: &str = "\
pub alert a x => did you mean `alerts`
pub orders:new hi => `bellwether pub events 'orders:new'`
sub events/orders:* => `bellwether sub events 'orders:*'`
sub orders:* => `bellwether sub events 'orders:*'`
stop => use `bellwether leave`
join 10.0.0.1 => use `bellwether start --seed HOST`
start --join 10.0.0.1 => use `bellwether start --seed HOST`
kv put flags a b => use `bellwether kv set`
streams ls => use `bellwether streams list`
ls => `bellwether members` lists the nodes
sub events * --severity purple => [possible values: info, warning, error, critical]
pub alerts a::b x => level 2 is empty
pub alerts a:* x => wildcard
pub alerts a x --lines - => cannot be used with
pub alerts a x --rate 5 => --rate
pub alerts a --keep-trying => --lines
pub --journal --lines - => cannot be used with
pub logging --journal => cannot be used with
pub alerts a --rate 5 => --lines
pub alerts a --lines - --rate 0 => --rate
pub alerts a --event '' => critical_alert
pub alerts a --originating-node B => only a-z
pub alerts a --content-type json => application/json
pub alerts a --reply-to answers => INSTANCE/TOPIC
pub alerts a --wait soon => --wait
pub alerts a --wait 31 => 0..=30
pub alerts a --confirm some => write none, local, all or a number
pub alerts a --confirm-within 5 => --confirm
pub alerts a --confirm all --confirm-within 0 => 1..=60
pub events t -H Trace-Id => write a name, a colon and a value, such as `Trace-Id: 17`
pub events t -H :17 => the name of a header must be visible ASCII characters
pub events t -H 'Trace Id:17' => the name of a header must be visible ASCII characters
sub alerts a --from newest => `live`, `earliest`, `last:N`
sub alerts a --from last:65537 => the maximum is 65536
sub alerts a --from time:noon => RFC 3339
sub alerts a --from id:17 => as it came
sub alerts a --from id:alerts/a/1 => four parts
sub alerts => INSTANCE
sub alerts a events => `events` has no pattern: write `events '*'`
sub alerts a b => write `alerts 'a' alerts 'b'`
sub alerts a b c => write `alerts 'a' alerts 'b'`
sub alrts a => did you mean `alerts`
sub alerts :a => level 1 is empty
sub alerts a --theme classic --format json => needs `--format text`
sub alerts a --theme modern => plain, classic
sub alerts a --queue a:b => --queue
sub alerts a --queue '' => --queue
sub alerts a --queue w --from earliest => cannot be used with
sub alerts a events b --queue w => one pattern
sub alerts a --queue w --until now => cannot be used with
sub alerts a --since 1h --from earliest => cannot be used with
sub alerts a --until now --from live => use `--since`
sub alerts a --since noon => `22:00`, `yesterday`
sub alerts a --severity bad => possible values: info, warning, error, critical
tail alrts => did you mean `alerts`
tail alerts/a: => level 2 is empty
tail --last 0 => 1..=65536
tail --last 5 --since 1h => cannot be used with
tail --since 9000-01-01 => still to come
tail --since 1h --until yesterday => which is before `--since`
tail --grep '' => give the text to search for
tail --severity bad => possible values: info, warning, error, critical
tail --format json --theme classic => `--format text`
demo --theme classic --format json --for 1ms => `--format text`
demo --for 5 => `5s`
trace => <ID|CORRELATION>
trace '' => write the id of a message
trace 7 --instance event => did you mean `events`
trace 7 --for 5s => --follow
trace 7 --count 0 => 1..=10000
trace 7 --from noon => earliest
trace 7 --from last:5 --since 1h => cannot be used with
trace 7 --until now --follow => cannot be used with
request alerts => <TOPIC>
request alerts a:* => wildcard
request alerts a --replies 0 => --replies
request alerts a --timeout 2 => `5s`
reply alerts a => PAYLOAD
reply alerts a x --echo => cannot be used with
reply alerts a --echo --command cat => cannot be used with
reply alerts a --echo --queue + => --queue
work => <GROUP>
work a.b => contains '.'
work mail events => PATTERN
work mail alrts a => did you mean `alerts`
work mail --jobs 2 => --command
work mail --command x --jobs 0 => 1..=256
groups set => <GROUP>
groups set mail events a alerts b => one instance
groups set mail --begin newest => earliest
groups set mail --order-by topic => level:N
groups set mail --retry-delays soon => `5s`
groups rewind mail => <BEGIN>
groups again mail 17 => four parts
streams create orders events => PATTERN
streams create a.b events a => contains '.'
streams create orders evnts a => did you mean `events`
streams create orders events a --max-age 365 => such as `365d`
streams create orders events a --max-bytes 10G => 64MiB
streams append orders orders:7 x => --expect
streams append orders orders:7 x --expect new => 0 for a new topic, or `any`
streams read orders a::b => level 2 is empty
streams purge orders => PATTERN
streams purge orders a --all => cannot be used with
members --theme classic => --theme
members --format xml => json
members --node 127.0.0.1:7480/v1 => http://127.0.0.1:7480
members --node ftp://127.0.0.1 => unix:/run/bellwether/node.sock
members --context ../x => a-z, 0-9
members --token t --token-file f => cannot be used with
subscribers nothing => audit
say health => <TYPE>
say health NodeHealth --topic a:* => wildcard
say health NodeHealth --confirm-within 5 => --confirm
validate helth NodeHealth => did you mean `health`
broadcast => HELPER
broadcast health => did you mean `health_update`?
broadcast zzz => the helpers are system_lifecycle, system_config
broadcast alert {} --batch - => cannot be used with
catalogue Node/Health => did you mean `NodeHealth`?
catalogue set NodeHealth {} => built-in type
catalogue NodeHealth --example --json-schema => cannot be used with
integration => status
alerts --since 1h --until 2h => which is before `--since`
ack => <ALERT_ID>
ack '' => `bellwether alerts` shows the ids
ack 7 --by ' ' => give your name
health main --report proxy_crashed => <SUBSCRIPTION>
health '' => STORE
breaker permit => <SERVICE>
breaker permit rates --failures 0 => --failures
thresholds show => unrecognized subcommand
thresholds remove => <ID>
thresholds remove '' => ID
thresholds set x --max --warning 1 => --metric
thresholds set x --metric m --warning 1 => --max|--min
thresholds set x --metric m --max --min --warning 1 => cannot be used with
thresholds set x --metric m --max --warning 1 --label queue => NAME=VALUE
thresholds set x --metric m --max --warning 1 --label queue= => no empty name or value
thresholds set x --metric m --max --warning 1 --label q=a --label q=b => each name once
thresholds set x --metric m --max => give `warning`, `critical` or both
thresholds set x --metric m --max --warning 2 --critical 1 => critical (1) must be above warning (2)
thresholds set x --metric m --max --warning inf => a number such as 100
thresholds set x --metric m --max --warning 1 --sustained 0 => from 1 to 3600
store export audit --since 1h --until 2h => which is before `--since`
top --view instances --sort rtt => the view `instances` has no column `rtt`; its columns are INSTANCE, NODE,
endpoints set billing => give at least one setting
endpoints set 'a b' --level 2 => letters, digits
endpoints set a --url billing.example.com => must begin with `https://`
endpoints set a --pattern 'orders:*' => INSTANCE/PATTERN
endpoints set a --kind sms => webhook, pagerduty, slack, alertmanager, email
endpoints send-again a --from noon => RFC 3339
context add Prod => a-z, 0-9
completions tcsh => bash
strat => start";

#[test]
fn usage_errors_include_a_fix() {
    let headers = format!("pub events t -H 'a:{0}' -H 'b:{0}'", "x".repeat(3000));
    let lines = REFUSED.lines().map(|line| line.split_once(" => ").unwrap());
    let others = [
        ("pub events t -H 'a:b\nc:d'", "the value of a header holds a line break"),
        (
            &*headers,
            "the headers have 6010 bytes together; at most 4096 are allowed",
        ),
    ];
    for (line, expected) in lines.chain(others) {
        let err = refusal(line);
        assert!(err.contains(expected), "{line}: {err}");
    }
}
