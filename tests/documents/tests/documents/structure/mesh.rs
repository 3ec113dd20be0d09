//! Checks the layers of the mesh, as the table in its README has them.
//!
//! Imports alone do not show them: all folders from `members` up get the same `Shared` and `Mesh`. So each field of `Shared` and
//! each method of `Mesh` has a folder, too.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::read_to_string;

use super::{Source, crates, declared, identifier, implemented, methods_of, places_with, sources, upward_imports};

/// More calls upward mean that the order is wrong.
const MAX_HOOKS: usize = 10;
/// These name items of the folders above them: the types of the fields, and the functions that are called upward.
const SEE_ALL: [&str; 2] = ["shared", "hooks"];
/// The names of values that are a `Mesh`.
const HANDLES: [&str; 2] = ["mesh", "this"];
/// The crates whose methods the mesh calls. Some have the same name as a method of `Mesh`.
const BELOW: [&str; 4] = ["protocol", "broker", "store", "message"];

/// The table of the README.
struct Layers {
    /// From the top.
    folders: Vec<String>,
    /// The folder of each field of `Shared`.
    fields: BTreeMap<String, String>,
}

impl Layers {
    fn read() -> Self {
        let page = read_to_string(crates()["mesh"].join("README.md")).unwrap();
        let table = page.lines().skip_while(|line| !line.starts_with("| folder |"));
        let names_in = |cell: &str| Vec::from_iter(cell.split('`').skip(1).step_by(2).map(str::to_owned));
        let mut folders = Vec::new();
        let mut fields = BTreeMap::new();
        for row in table.take_while(|line| line.starts_with('|')).skip(2) {
            let cells = Vec::from_iter(row.split('|'));
            let of_row = names_in(cells[1]);
            fields.extend(names_in(cells[3]).into_iter().map(|field| (field, of_row[0].clone())));
            folders.extend(of_row);
        }
        Self { folders, fields }
    }

    fn is_above(&self, folder: &str, other: &str) -> bool {
        let level = |folder: &str| self.folders.iter().position(|known| known == folder).unwrap();
        level(folder) < level(other)
    }
}

/// The files of the mesh without their tests, which may start a whole mesh.
fn code() -> Vec<Source> {
    let mut code = sources("mesh");
    code.retain(|source| source.module != ["lib"] && source.module.last().unwrap() != "tests");
    for source in &mut code {
        let tests = source.lines.iter().position(|line| line == "mod tests {");
        source.lines.truncate(tests.unwrap_or(usize::MAX));
    }
    code
}

/// The lines as one text, in which a chain of calls has no spaces.
fn joined(lines: &[String]) -> String {
    let lines = Vec::from_iter(lines.iter().map(|line| line.trim()));
    lines.join(" ").replace(" .", ".")
}

/// The identifiers that follow a prefix, such as `shared.`.
fn names_after<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(prefix).skip(1).map(identifier)
}

/// The blocks of a file that give methods to `Mesh`, as one text.
fn blocks_of_mesh(source: &Source) -> String {
    let begins = (0..source.lines.len()).filter(|index| implemented(&source.lines[*index]) == Some("Mesh"));
    begins.map(|index| joined(source.item(index))).collect()
}

#[test]
fn the_table_has_each_folder_and_each_field() {
    let layers = Layers::read();
    let code = code();
    let folders = BTreeSet::from_iter(code.iter().map(Source::folder));
    assert_eq!(BTreeSet::from_iter(layers.folders.iter().map(String::as_str)), folders);

    let shared = code.iter().find(|source| source.module == ["shared"]).unwrap();
    let is_head = |line: &String| declared(line, "struct") == Some("Shared");
    let body = &shared.item(shared.lines.iter().position(is_head).unwrap())[1..];
    let fields = body
        .iter()
        .filter_map(|line| line.split_once(": ")?.0.rsplit(' ').next());
    let listed = layers.fields.keys().map(String::as_str);
    assert_eq!(BTreeSet::from_iter(listed), BTreeSet::from_iter(fields));
}

#[test]
fn folders_import_only_from_those_below() {
    let layers = Layers::read();
    let mut code = code();
    code.retain(|source| !SEE_ALL.contains(&source.folder()));
    let wrong = upward_imports(&code, &Vec::from_iter(layers.folders.iter().map(String::as_str)));
    assert!(wrong.is_empty(), "not `crate::` and a folder below: {wrong:#?}");
}

#[test]
fn folders_use_only_their_own_fields_and_those_below() {
    let layers = Layers::read();
    let mut wrong = BTreeSet::new();
    for source in code().iter().filter(|source| source.folder() != "hooks") {
        let text = joined(&source.lines).replace("shared.clone()", "shared");
        let is_above = |field: &&str| {
            let owner = layers.fields.get(*field);
            owner.is_some_and(|owner| layers.is_above(owner, source.folder()))
        };
        let used = names_after(&text, "shared.").filter(is_above);
        wrong.extend(used.map(|field| format!("{}: shared.{field}", source.module.join("/"))));
    }
    assert!(wrong.is_empty(), "fields of a folder above: {wrong:#?}");
}

/// The check of fields finds them by that name.
#[test]
fn the_shared_state_is_always_called_shared() {
    let mut wrong = Vec::new();
    for source in code().iter().filter(|source| source.folder() != "shared") {
        for (index, line) in source.lines.iter().enumerate() {
            let has_word = |word: &str| {
                line.split(|c: char| !c.is_alphanumeric() && c != '_')
                    .any(|it| it == word)
            };
            let creates_it = source.module == ["mesh", "start"];
            if has_word("Shared") && !has_word("shared") && !creates_it {
                wrong.push(source.place(index));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn folders_call_only_their_own_methods_of_the_mesh_and_those_below() {
    let layers = Layers::read();
    let code = code();
    let mut owners = BTreeMap::new();
    for source in &code {
        let methods = methods_of("Mesh", [source].into_iter());
        owners.extend(methods.into_iter().map(|method| (method, source.folder())));
    }
    assert_eq!(owners["others"], "lives");
    let namesakes = namesakes_of_methods(&code);
    let mut wrong = BTreeSet::new();
    // The folders below `shared` cannot import `Mesh`.
    let has_mesh = |source: &&Source| source.folder() != "hooks" && !layers.is_above("shared", source.folder());
    for source in code.iter().filter(has_mesh) {
        let text = joined(&source.lines)
            .replace(".clone().", ".")
            .replace(".as_ref()?.", ".")
            .replace("?.", ".");
        let of_mesh = blocks_of_mesh(source).replace(".clone().", ".");
        let by_path = BTreeSet::from_iter(names_after(&text, "Mesh::").chain(names_after(&of_mesh, "Self::")));
        let after_dot = BTreeSet::from_iter(names_after(&text, "."));
        let is_used = |method: &str| {
            let is_called_on = |receiver: &str| text.contains(&format!("{receiver}.{method}("));
            // If nothing else has the name, the receiver may be called anything.
            let is_called = || match namesakes.contains(method) {
                true => HANDLES.into_iter().any(is_called_on) || of_mesh.contains(&format!("self.{method}(")),
                false => is_called_on(""),
            };
            by_path.contains(method) || (after_dot.contains(method) && is_called())
        };
        let above = owners
            .iter()
            .filter(|(_, owner)| layers.is_above(owner, source.folder()));
        let used = above.filter(|(method, _)| is_used(method));
        wrong.extend(used.map(|(method, owner)| format!("{}: {method} of {owner}", source.module.join("/"))));
    }
    assert!(wrong.is_empty(), "methods of a folder above: {wrong:#?}");
}

/// The names of all methods that the mesh may call and that are not those of `Mesh`.
fn namesakes_of_methods(code: &[Source]) -> BTreeSet<String> {
    let below = Vec::from_iter(BELOW.into_iter().flat_map(sources));
    let mut names = BTreeSet::new();
    for source in code.iter().chain(&below) {
        let is_other_block = |line: &str| line.starts_with("impl") && implemented(line) != Some("Mesh");
        let begins = (0..source.lines.len()).filter(|index| is_other_block(&source.lines[*index]));
        let lines = begins.flat_map(|index| source.item(index));
        names.extend(lines.filter_map(|line| declared(line, "fn")).map(str::to_owned));
    }
    names
}

/// A method needs no import, so a folder could call one that a folder above it has added to its type.
#[test]
fn only_the_mesh_has_methods_in_several_folders_and_the_shared_state_has_none() {
    let code = code();
    let mut types = BTreeSet::new();
    let mut with_methods = BTreeSet::new();
    for source in &code {
        for line in &source.lines {
            let name = declared(line, "struct").or_else(|| declared(line, "enum"));
            types.extend(name.map(|name| (source.folder(), name)));
            with_methods.extend(implemented(line).map(|name| (source.folder(), name)));
        }
    }
    assert!(with_methods.contains(&("members", "Members")), "{with_methods:?}");
    with_methods.retain(|key @ (_, name)| *name == "Shared" || (*name != "Mesh" && !types.contains(key)));
    assert!(with_methods.is_empty(), "write a function instead: {with_methods:?}");
}

#[test]
fn few_calls_run_upward() {
    let hooks = places_with("mesh", "hooks", &["fn "]);
    assert!(hooks.len() <= MAX_HOOKS, "{hooks:#?}");
}

/// Otherwise the pings and dials that an event asks for would be lost.
#[test]
fn only_one_function_passes_events_to_the_roster() {
    let mut passing = code();
    passing.retain(|source| joined(&source.lines).contains("shared.members.apply("));
    let modules = Vec::from_iter(passing.iter().map(|source| source.module.join("/")));
    assert_eq!(modules, ["linking/update"]);
}
