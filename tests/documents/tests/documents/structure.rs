//! Checks that the bus stands alone, the order of the folders of `mesh`, `streams` and `reporting`, and the size of types and
//! functions. The compiler guards an order only between crates.
//! The checks read the text, and rely on the layout that `rustfmt` gives it.

mod mesh;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};

/// The folders of `streams/src`, from the top. Each uses only those after it.
const STREAMS: [&str; 13] = [
    "api",
    "router",
    "backup",
    "serving",
    "elections",
    "copies",
    "log",
    "directory",
    "purged",
    "context",
    "questions",
    "requests",
    "rules",
];
/// The folders of `reporting/src`, from the top.
const REPORTING: [&str; 16] = [
    "node",
    "emitters",
    "log_bridge",
    "subsystems",
    "subscription_health",
    "trends",
    "services",
    "metrics",
    "reporters",
    "alerts",
    "register",
    "audit",
    "integration",
    "context",
    "systemctl",
    "rules",
];
/// The crates of durable work and of monitoring.
const ON_THE_BUS: [&str; 6] = ["streams", "work", "processes", "reporting", "problems", "outside"];
/// A type with more methods has two jobs.
const MAX_METHODS: usize = 50;
const MAX_FUNCTION_LINES: usize = 100;

/// A file of a crate, without its comments.
struct Source {
    /// Below `src`, without the extension.
    module: Vec<String>,
    lines: Vec<String>,
}

impl Source {
    /// `log` for `log.rs`, and for all files in `log/`.
    fn folder(&self) -> &str {
        &self.module[0]
    }

    fn is_below(&self, module: &str) -> bool {
        Path::new(&self.module.join("/")).starts_with(module)
    }

    fn place(&self, index: usize) -> String {
        format!("{}.rs:{}", self.module.join("/"), index + 1)
    }

    /// The lines of the item that begins at `index`, up to its closing brace.
    fn item(&self, index: usize) -> &[String] {
        let lines = &self.lines[index..];
        let end = format!("{}}}", &lines[0][..lines[0].len() - lines[0].trim_start().len()]);
        let head = lines.iter().position(|line| line.ends_with(['{', '}', ';'])).unwrap();
        if !lines[head].ends_with('{') {
            return &lines[..=head];
        }
        &lines[..=lines.iter().position(|line| *line == end).unwrap()]
    }
}

/// The folder of each member of the workspace below `crates`, by its name.
fn crates() -> BTreeMap<String, PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let manifest = read_to_string(root.join("Cargo.toml")).unwrap();
    let members = manifest.lines().find(|line| line.starts_with("members")).unwrap();
    let folders = members.split('"').filter(|folder| folder.starts_with("crates/"));
    (folders.map(|folder| (folder.rsplit('/').next().unwrap().to_owned(), root.join(folder)))).collect()
}

fn sources(name: &str) -> Vec<Source> {
    let mut found = Vec::new();
    add_sources(&crates()[name].join("src"), &[], &mut found);
    assert!(!found.is_empty(), "no files in {name}");
    found
}

fn add_sources(folder: &Path, parent: &[String], found: &mut Vec<Source>) {
    for entry in read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let mut module = parent.to_vec();
        module.push(path.file_stem().unwrap().to_str().unwrap().to_owned());
        if path.is_dir() {
            add_sources(&path, &module, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let lines = read_to_string(&path).unwrap().lines().map(without_comment).collect();
            found.push(Source { module, lines });
        }
    }
}

fn without_comment(line: &str) -> String {
    let is_comment = |at: &usize| *at == 0 || line[..*at].ends_with(' ');
    let end = line.match_indices("//").map(|(at, _)| at).find(is_comment);
    line[..end.unwrap_or(line.len())].trim_end().to_owned()
}

/// The identifier with which a text begins.
fn identifier(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap()
}

/// The name that a line declares with a keyword, such as `fn`.
fn declared<'a>(line: &'a str, keyword: &str) -> Option<&'a str> {
    let is_modifier = |word: &&str| word.starts_with("pub") || word.ends_with(')') || ["async", "const"].contains(word);
    let mut words = line.split_whitespace().skip_while(is_modifier);
    words.next().filter(|word| *word == keyword)?;
    words.next().map(identifier)
}

/// The type whose own methods begin at a line. `None` for the implementation of a trait.
fn implemented(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("impl").filter(|rest| !rest.contains(" for "))?;
    let path = rest.strip_prefix(' ').or_else(|| Some(rest.split_once("> ")?.1))?;
    path.split('<').next()?.rsplit("::").next().map(identifier)
}

#[test]
fn no_crate_of_the_bus_depends_on_durable_work_or_monitoring() {
    let (mut bus, mut waiting) = (BTreeSet::new(), vec!["mesh".to_owned(), "event-types".to_owned()]);
    while let Some(name) = waiting.pop() {
        let manifest = read_to_string(crates()[&name].join("Cargo.toml")).unwrap();
        for used in manifest.lines().filter_map(|line| line.strip_prefix("bellwether")) {
            let used = used.split([' ', '.']).next().unwrap().trim_start_matches('-');
            assert!(
                !used.is_empty() && !ON_THE_BUS.contains(&used),
                "{name} uses bellwether-{used}"
            );
            waiting.extend(bus.insert(used.to_owned()).then(|| used.to_owned()));
        }
    }
    assert!(bus.contains("broker") && bus.contains("text"), "{bus:?}");
}

/// The methods that some files give to a type.
fn methods_of<'a>(name: &str, sources: impl Iterator<Item = &'a Source>) -> BTreeSet<&'a str> {
    let blocks = sources.flat_map(|source| {
        let begins = (0..source.lines.len()).filter(|index| implemented(&source.lines[*index]) == Some(name));
        begins.flat_map(|index| source.item(index))
    });
    blocks.filter_map(|line| declared(line, "fn")).collect()
}

#[test]
fn the_bus_of_a_node_reaches_the_other_parts_only_through_hooks() {
    let (node, reporting) = (sources("node"), sources("reporting"));
    let is_above = |source: &&Source| ["durable", "monitoring"].contains(&source.folder());
    // A node also has the methods of its reports, by `Deref`.
    let above = &methods_of("Node", node.iter().filter(is_above)) | &methods_of("ReportingNode", reporting.iter());
    let above = &above - &methods_of("Node", node.iter().filter(|source| !is_above(source)));
    assert!(above.contains("groups_state") && above.contains("keeper"), "{above:?}");
    let mut words = Vec::from_iter(ON_THE_BUS.map(|name| format!("bellwether_{name}")));
    words.extend(["durable", "monitoring"].map(|part| format!(".{part}()")));
    let modules = [
        "durable",
        "monitoring",
        "backup",
        "streams",
        "work",
        "processes",
        "alerts",
    ];
    words.extend(modules.map(|module| format!("crate::{module}")));
    let mut wrong = Vec::new();
    for source in node.iter().filter(|source| source.folder() == "messaging") {
        // A call may go on in the next line.
        let text = String::from_iter(source.lines.iter().map(|line| line.trim()));
        let calls = above
            .iter()
            .flat_map(|method| ["self", "node"].map(|of| format!("{of}.{method}(")));
        let is_own = |word: &String| {
            word.strip_prefix("self.")
                .is_some_and(|call| text.contains(&format!("fn {call}")))
        };
        let used = calls
            .chain(words.clone())
            .filter(|word| text.contains(word) && !is_own(word));
        wrong.extend(used.map(|word| format!("{}: {word}", source.module.join("/"))));
    }
    assert!(wrong.is_empty(), "call a function of `hooks.rs` instead: {wrong:#?}");
    assert!(places_with("node", "hooks", &["fn "]).len() <= 10);
}

#[test]
fn of_the_gateways_messaging_only_the_socket_names_durable_work() {
    let words = ["durable", "::work::", "::streams::", "::processes::", "Job", "Worker"];
    let mut places = places_with("gateway", "messaging", &words);
    assert!(!places.is_empty(), "the socket has jobs");
    places.retain(|place| !place.starts_with("messaging/socket"));
    assert!(places.is_empty(), "{places:#?}");
}

#[test]
fn folders_use_only_those_below() {
    check_order("streams", &STREAMS);
    check_order("reporting", &REPORTING);
}

#[test]
fn only_the_keeper_publishes_the_alerts_of_a_node() {
    let mut publishing = BTreeSet::new();
    for name in ["reporting", "node", "streams", "work", "outside", "gateway", "nats"] {
        let publishes = |line: &String| {
            [".broadcast_alert(", "SystemAlert::new(", "CriticalAlert::new("]
                .iter()
                .any(|call| line.contains(call))
        };
        let found = sources(name)
            .into_iter()
            .filter(|source| source.lines.iter().any(publishes));
        publishing.extend(found.map(|source| format!("{name}/{}", source.module.join("/"))));
    }
    assert_eq!(Vec::from_iter(publishing), ["reporting/alerts/keeper/messages"]);
}

fn check_order(name: &str, folders: &[&str]) {
    let wrong = upward_imports(&sources(name), folders);
    assert!(wrong.is_empty(), "not `crate::` and a folder below: {wrong:#?}");
}

/// The lines that name anything but their own folder, or one after it among the `folders`.
fn upward_imports(sources: &[Source], folders: &[&str]) -> Vec<String> {
    let level = |folder: &str| folders.iter().position(|known| *known == folder);
    let mut wrong = Vec::new();
    for source in sources.iter().filter(|source| source.module != ["lib"]) {
        let own = level(source.folder());
        assert!(own.is_some(), "add `{}` to {folders:?}", source.folder());
        let mut depth = source.module.len();
        for (index, line) in source.lines.iter().enumerate() {
            depth += usize::from(line == "mod tests {");
            // `lib.rs` exports items of all folders, so a path has to name its folder.
            let mut used = line.split("crate::").skip(1).map(identifier);
            if used.any(|folder| level(folder) < own) || line.contains(&"super::".repeat(depth)) {
                wrong.push(format!("{}: {}", source.place(index), line.trim()));
            }
        }
    }
    wrong
}

#[test]
fn types_of_streams_have_few_methods_and_all_in_their_own_folder() {
    let sources = sources("streams");
    let mut types = BTreeSet::new();
    let mut methods = BTreeMap::new();
    for source in &sources {
        for (index, line) in source.lines.iter().enumerate() {
            if let Some(name) = declared(line, "struct").or_else(|| declared(line, "enum")) {
                types.insert((source.folder(), name));
            }
            if let Some(name) = implemented(line) {
                let functions = source.item(index).iter().filter_map(|line| declared(line, "fn"));
                *methods.entry((source.folder(), name)).or_insert(0) += functions.count();
            }
        }
    }
    assert!(methods.contains_key(&("log", "Stream")), "{methods:#?}");
    let foreign = Vec::from_iter(methods.keys().filter(|key| !types.contains(*key)));
    assert!(foreign.is_empty(), "methods for types of other folders: {foreign:?}");
    methods.retain(|_, count| *count > MAX_METHODS);
    assert!(methods.is_empty(), "more than {MAX_METHODS} methods: {methods:?}");
}

/// The places below a module of a crate that have one of the words.
fn places_with(name: &str, module: &str, words: &[&str]) -> Vec<String> {
    let mut below = sources(name);
    below.retain(|source| source.module.join("/").starts_with(module));
    assert!(!below.is_empty(), "{name} has no {module}");
    let mut places = Vec::new();
    for source in below {
        let has_word = |index: &usize| words.iter().any(|word| source.lines[*index].contains(word));
        places.extend(
            (0..source.lines.len())
                .filter(has_word)
                .map(|index| source.place(index)),
        );
    }
    places
}

#[test]
fn the_plan_of_a_replay_is_pure_and_gets_its_facts_from_one_place() {
    let impure = places_with("protocol", "replay/plan", &["async ", "Mesh", "Broker", "::now("]);
    assert!(impure.is_empty(), "{impure:#?}");
    assert_eq!(
        places_with("mesh", "subscribing/subscription/replay", &[".store("]).len(),
        1
    );
    let questions = [".members(", "absentees(", "Feature::", ".histories(", ".listings("];
    let mut asking = places_with("mesh", "subscribing/subscription/replay", &questions);
    asking.extend(places_with("mesh", "subscribing/subscription/search", &questions));
    asking.retain(|place| !place.contains("/locate.rs"));
    assert!(asking.is_empty(), "ask `Locator` instead: {asking:#?}");
}

#[test]
fn types_of_subscriptions_have_few_methods() {
    let mut methods = BTreeMap::new();
    for (name, folder) in [("mesh", "subscribing/subscription"), ("protocol", "replay")] {
        for source in sources(name).iter().filter(|source| source.is_below(folder)) {
            for (index, line) in source.lines.iter().enumerate() {
                if let Some(of) = implemented(line) {
                    let functions = source.item(index).iter().filter_map(|line| declared(line, "fn"));
                    *methods.entry(format!("{name}::{of}")).or_insert(0) += functions.count();
                }
            }
        }
    }
    assert!(methods.contains_key("mesh::Run") && methods.contains_key("protocol::WriterPlan"));
    methods.retain(|_, count| *count > MAX_METHODS);
    assert!(methods.is_empty(), "more than {MAX_METHODS} methods: {methods:?}");
}

#[test]
fn functions_are_short() {
    let mut long = Vec::new();
    for name in crates().keys() {
        for source in sources(name) {
            for (index, line) in source.lines.iter().enumerate() {
                let lines = declared(line, "fn").map_or(0, |_| source.item(index).len());
                if lines > MAX_FUNCTION_LINES {
                    long.push(format!("{name}/src/{}: {lines} lines", source.place(index)));
                }
            }
        }
    }
    assert!(long.is_empty(), "more than {MAX_FUNCTION_LINES} lines: {long:#?}");
}

#[test]
fn the_log_of_a_stream_asks_only_its_quorum_what_kind_of_stream_it_is() {
    let mut wrong = Vec::new();
    for source in sources("streams").iter().filter(|source| source.folder() == "log") {
        let asks = |line: &String| {
            [
                "has_elections(",
                ".voters",
                "Quorum::Home",
                "Quorum::Holders",
                "Quorum::Voters",
            ]
            .iter()
            .any(|word| line.contains(word))
        };
        let asking = source.lines.iter().enumerate().filter(|(_, line)| asks(line));
        wrong.extend(asking.map(|(index, _)| source.place(index)));
    }
    assert!(wrong.is_empty(), "add a question to `Quorum` instead: {wrong:#?}");
}
