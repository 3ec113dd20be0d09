"""Tests exported_items.py on two tiny crates. scripts/check-api runs this first, since rustdoc's JSON changes with the compiler."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

# A crate below the package.
BELOW = """
pub struct Settings { pub port: u16 }
#[non_exhaustive] pub enum Fault { Full }
#[derive(Clone)] pub struct Figures { pub sent: u64, secret: u8 }
pub struct Mesh;
impl Mesh { pub fn dial(&self) {} }
"""
# The package for users.
PACKAGE = """
pub use below::{Fault, Settings};
pub mod status { pub enum State { Up } pub trait Probe { fn probe(&self); } }
pub struct Node(u8);
impl Node {
    pub fn forget(&self, member: &str) {}
    pub fn figures(&self) -> below::Figures { loop {} }
    #[doc(hidden)] pub fn internals(&self) -> Internals { Internals }
}
pub struct Refused;
impl From<Refused> for Node { fn from(_: Refused) -> Self { loop {} } }
pub struct Client;
impl Client { pub fn forget(&self) {} }
#[doc(hidden)] pub struct Internals;
impl Internals { pub fn mesh(&self) -> below::Mesh { below::Mesh } }
"""
NO_NAMES = "## 0.2.0\n"


def document(folder: Path, edits: dict[str, str]) -> None:
    """Describes both crates in a folder, with each key of `edits` replaced by its value."""
    json = ["-Zunstable-options", "--output-format=json", "--document-private-items", "--document-hidden-items"]
    uses_below = ["--extern", f"below={folder}/libbelow.rmeta"]
    for name, source, command in (
        ("below", BELOW, ["rustc", "--emit=metadata"]),
        ("below", BELOW, ["rustdoc", *json]),
        ("shop", PACKAGE, ["rustdoc", *json, *uses_below]),
    ):
        for old, new in edits.items():
            source = source.replace(old, new)
        options = [f"--crate-name={name}", "--crate-type=lib", "--edition=2024", "--cap-lints=allow", f"--out-dir={folder}"]
        subprocess.run([*command, *options, "-"], input=source, text=True, check=True, env={**os.environ, "RUSTC_BOOTSTRAP": "1"})


class Rule(unittest.TestCase):
    def reported(self, edits: dict[str, str], changelog: str = NO_NAMES) -> list[str]:
        """The changes for which the check fails."""
        for old in edits:
            self.assertIn(old, BELOW + PACKAGE)
        with tempfile.TemporaryDirectory() as name:
            released, present, log = (Path(name, part) for part in ("released", "present", "CHANGELOG.md"))
            document(released, {})
            document(present, edits)
            log.write_text(changelog)
            script = Path(__file__).with_name("exported_items.py")
            command = [sys.executable, script, released, present, "0.1.0", log, "shop"]
            result = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(result.returncode != 0, bool(result.stderr))
        return result.stderr.splitlines()[:-1]

    def test_changes_that_can_break_a_program_fail(self) -> None:
        edits = {
            "member: &str": "member: String",
            "pub use below::{Fault, Settings}": "pub use below::Settings",
            "pub port: u16": "pub port: u16, pub host: String",
            "pub sent: u64": "pub sent: u32",
            "#[derive(Clone)]": "",
            "{ Up }": "{ Up, Down }",
            "fn probe(&self);": "fn probe(&self); fn name(&self);",
            "Node(u8)": "Node(std::cell::Cell<u8>)",
            "impl From<Refused> for Node { fn": "impl Node { fn",
            "impl Client {": "impl Client { #[doc(hidden)]",
        }
        expected = [
            "below::Figures: changed in the trait Clone",
            "below::Figures::sent: changed in its declaration",
            "shop::Client::forget: removed",
            "shop::Fault: removed",
            "shop::Node: changed in the trait From, the trait Sync",
            "shop::Node::forget: changed in its declaration",
            "shop::Settings::host: added to an exhaustive list",
            "shop::status::Probe::name: added to an exhaustive list",
            "shop::status::State::Down: added to an exhaustive list",
        ]
        self.assertEqual(self.reported(edits), expected)
        with_private_field = self.reported({"pub port: u16": "pub port: u16, host: String"})
        self.assertEqual(with_private_field, ["shop::Settings: changed in being exhaustive"])

    def test_additions_moves_and_hidden_items_pass(self) -> None:
        edits = {
            "member: &str) {}": "name: &str) {} pub fn retire(&self) {}",
            "{ Full }": "{ Full, Closed }",
            "secret: u8": "secret: u8, pub lost: u64",
            "pub enum State { Up }": "mod state { pub enum State { Up } } pub use state::*;",
            "pub struct Refused;": "pub use below::Refused;",
            "pub struct Mesh;": "pub struct Mesh; pub struct Refused;",
            "pub fn mesh(": "pub fn network(",
            "pub fn dial(&self) {}": "",
        }
        self.assertEqual(self.reported(edits), [])

    def test_a_change_passes_only_if_the_newest_section_names_it_with_its_owner(self) -> None:
        edits = {"member: &str": "", "pub fn figures": "fn figures", "pub mod status": "mod status"}
        names = "`Node::{figures,\n  forget}` and `shop::status`\n"
        self.assertEqual(self.reported(edits, f"## 0.2.0\n{names}## 0.1.0\n"), [])
        all_three = ["shop::Node::figures: removed", "shop::Node::forget: changed in its declaration", "shop::status: removed"]
        for changelog in (
            f"## 0.2.0\n## 0.1.1\n{names}",
            f"## 0.1.0\n{names}",
            "## 0.2.0\n`shop::Node`, `forget`, `Client::forget`, `OtherNode::figures`, shop::status\n",
        ):
            self.assertEqual(self.reported(edits, changelog), all_three, changelog)


if __name__ == "__main__":
    unittest.main()
