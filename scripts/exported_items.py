"""Lists the changes of the users' Rust API that can break a program, and fails unless the changelog names each.

    exported_items.py RELEASED PRESENT VERSION CHANGELOG PACKAGE...

RELEASED and PRESENT are folders with rustdoc's JSON, and VERSION is that of RELEASED. Run by scripts/check-api.

The API is all that the packages export, also from other crates, and the types that a program gets from these items.
Items with `#[doc(hidden)]`, and what is reached only through them, are no part of it.

The newest section of the changelog names an item in backticks, by at least the last two parts of its path: `Node::forget` or
`config::Layer`. `Node::{forget, mesh}` names two. The name of a removed module or type also stands for its contents.
"""

import gc
import json
import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

HIDDEN = {"other": "#[doc(hidden)]"}
# The traits that the compiler implements by itself, and on which programs rely.
AUTO_TRAITS = ("Send", "Sync")
# The keys under which an item lists the ids of its parts.
PARTS = ("items", "impls", "fields", "variants", "tuple")
# The keys of a declaration that can change without an effect on programs.
INCIDENTAL = ("impls", "implementations", "items", "has_body", "const", "expr", "value", "is_const")

# The name of a crate, and the id of an item in it.
Place = tuple[str, int]


class Api:
    """The API of one version."""

    def __init__(self, folder: Path, packages: list[str]) -> None:
        self.crates = {file.stem: json.loads(file.read_bytes()) for file in folder.glob("*.json")}
        self.places = {
            (entry["kind"], *entry["path"]): (name, int(number))
            for name, crate in self.crates.items()
            for number, entry in crate["paths"].items()
            if entry["crate_id"] == 0
        }
        # By the path of each item, what a program may rely on: its declaration, and each trait that it implements.
        self.facts: dict[str, set[str]] = defaultdict(set)
        self.closed_lists: dict[str, set[str]] = defaultdict(set)
        # The items that programs can name, or get a value of.
        self.reached: set[Place] = set()
        self.handed_out: list[Place] = []
        self.trait_impls: list[tuple[str, Place]] = []
        for package in packages:
            self.add((package, self.crates[package]["root"]), package)
        self.add_unexported()
        self.add_traits()

    def add(self, place: Place, path: str) -> None:
        """Adds an item and all its parts."""
        self.reached.add(place)
        crate = place[0]
        kind, inner = self.inner(place)
        if kind == "module":
            self.facts[path].add(kind)
            for name, export in self.exports(place):
                if export:
                    self.add(export, f"{path}::{name}")
                else:
                    self.facts[f"{path}::{name}"].add("from outside the workspace")
            return
        self.facts[path].add(self.declaration(place))
        if (closed := self.closed_list(place)) is not None:
            self.facts[path].add("being exhaustive")
            self.closed_lists[path].update(closed)
        # A program gets no value from a parameter.
        self.handed_out += self.mentioned(crate, inner["sig"]["output"] if kind == "function" else inner)
        for part in self.parts(place):
            part_kind, block = self.inner(part)
            if part_kind != "impl":
                self.add(part, f"{path}::{self.item(part)['name']}")
            elif block["trait"] is None:
                for member in self.parts(part):
                    self.add(member, f"{path}::{self.item(member)['name']}")
            elif block["blanket_impl"] is None and not self.is_for_other_type(block, place):
                self.trait_impls.append((path, part))
                # Such as the `Item` of an iterator.
                for associated in self.associated_types(part):
                    self.handed_out += self.mentioned(crate, associated)

    def is_for_other_type(self, block: dict, place: Place) -> bool:
        """Whether a block that rustdoc lists with a type belongs to another one of the workspace, as `From<This> for Other` does.

        Rustdoc lists it with both only while they are in one crate.
        """
        path = block["for"].get("resolved_path")
        return path is not None and self.definition(place[0], path["id"]) not in (None, place)

    def add_unexported(self) -> None:
        """Adds the types that programs get a value of, but cannot name."""
        while self.handed_out:
            place = self.handed_out.pop()
            if place not in self.reached and is_visible(self.item(place)):
                self.add(place, f"{place[0]}::{self.item(place)['name']}")

    def add_traits(self) -> None:
        for path, place in self.trait_impls:
            crate = place[0]
            _, block = self.inner(place)
            name = self.name_of(crate, block["trait"])
            is_relied_on = not block["is_negative"] and (not block["is_synthetic"] or name in AUTO_TRAITS)
            # `From<Internal>` is of no use to programs.
            is_usable = self.reached.issuperset(self.mentioned(crate, block["trait"]))
            if is_relied_on and is_usable:
                details = self.plain(crate, [block["trait"], block["for"], self.associated_types(place)])
                self.facts[path].add(f"the trait {name}: {json.dumps(details)}")

    def exports(self, module: Place) -> Iterator[tuple[str, Place | None]]:
        """The names in a module, each with its item. `None` for an item from outside the workspace."""
        for part in self.parts(module):
            kind, inner = self.inner(part)
            if kind != "use":
                yield self.item(part)["name"], part
                continue
            target = self.definition(module[0], inner["id"])
            if target and inner["is_glob"]:
                yield from self.exports(target)
            elif target is None or is_visible(self.item(target)):
                yield inner["name"], target

    def declaration(self, place: Place) -> str:
        kind, inner = self.inner(place)
        if kind in ("struct", "enum", "variant"):
            # Fields and variants are items of their own.
            inner = inner.get("generics")
        elif kind == "function":
            types = [parameter_type for _name, parameter_type in inner["sig"]["inputs"]]
            inner = {**inner, "sig": [types, inner["sig"]["output"]]}
        return f"its declaration: {kind} {json.dumps(self.plain(place[0], inner))}"

    def closed_list(self, place: Place) -> set[str] | None:
        """The parts that a program must list in full to build, match or implement an item. A further part breaks it."""
        kind, _ = self.inner(place)
        parts = self.all_parts(place)
        if kind == "trait":
            required = [part for part in parts if not self.inner(part)[1].get("has_body")]
            return self.names(required)
        if kind not in ("struct", "enum", "variant") or "non_exhaustive" in self.item(place)["attrs"]:
            return None
        parts = [part for part in parts if self.inner(part)[0] != "impl"]
        if not all(is_visible(self.item(part)) for part in parts):
            return None
        return self.names(parts)

    def plain(self, crate: str, value: object) -> object:
        """A declaration without ids and modules, so that it stays equal when a type moves."""
        if isinstance(value, list):
            return [self.plain(crate, part) for part in value]
        if not isinstance(value, dict):
            return value
        if is_path(value):
            return [self.name_of(crate, value), self.plain(crate, value["args"])]
        return {key: self.plain(crate, part) for key, part in value.items() if key not in INCIDENTAL}

    def mentioned(self, crate: str, value: object) -> Iterator[Place]:
        """The types and traits of the workspace in a declaration."""
        if isinstance(value, dict):
            if is_path(value) and (place := self.definition(crate, value["id"])):
                yield place
            value = list(value.values())
        if isinstance(value, list):
            for part in value:
                yield from self.mentioned(crate, part)

    def associated_types(self, block: Place) -> list[dict]:
        members = (self.item(part) for part in self.all_parts(block))
        types = [{member["name"]: member["inner"]} for member in members if "assoc_type" in member["inner"]]
        return sorted(types, key=list)

    def parts(self, place: Place) -> list[Place]:
        return [part for part in self.all_parts(place) if is_visible(self.item(part))]

    def all_parts(self, place: Place) -> list[Place]:
        kind, inner = self.inner(place)
        if kind not in ("module", "struct", "enum", "variant", "trait", "impl"):
            return []
        return [(place[0], number) for number in part_ids(inner) if str(number) in self.crates[place[0]]["index"]]

    def definition(self, crate: str, number: int | None) -> Place | None:
        """Where an item is defined that a crate mentions. `None` if that is outside the workspace."""
        entry = self.crates[crate]["paths"].get(str(number))
        if entry is None or entry["crate_id"] == 0:
            return (crate, number) if str(number) in self.crates[crate]["index"] else None
        return self.places[(entry["kind"], *entry["path"])] if entry["path"][0] in self.crates else None

    def name_of(self, crate: str, path: dict) -> str:
        """The name of a type or trait at its definition, however it was imported."""
        entry = self.crates[crate]["paths"].get(str(path["id"]))
        return entry["path"][-1] if entry else path["path"].split("::")[-1]

    def names(self, places: list[Place]) -> set[str]:
        return {self.item(place)["name"] for place in places}

    def inner(self, place: Place) -> tuple[str, dict]:
        """The kind of an item, and its declaration."""
        return next(iter(self.item(place)["inner"].items()))

    def item(self, place: Place) -> dict:
        return self.crates[place[0]]["index"][str(place[1])]


def is_visible(item: dict) -> bool:
    return item["visibility"] in ("public", "default") and HIDDEN not in item["attrs"]


def is_path(value: dict) -> bool:
    return "id" in value and "path" in value


def part_ids(value: object, key: str = "") -> Iterator[int]:
    if isinstance(value, dict):
        for inner_key, inner in value.items():
            yield from part_ids(inner, inner_key)
    elif isinstance(value, list):
        for inner in value:
            yield from part_ids(inner, key)
    elif isinstance(value, int) and key in PARTS:
        yield value


def changes(released: Api, present: Api) -> dict[str, str]:
    """By the path of an item, how it has changed."""
    found = {}
    for path, facts in released.facts.items():
        owner = path.rpartition("::")[0]
        if path not in present.facts:
            # The contents of a removed item go with it. An unexported type has no owner: it goes with the items that gave it.
            if owner in present.facts:
                found[path] = "removed"
        elif lost := facts - present.facts[path]:
            found[path] = "changed in " + ", ".join(sorted({fact.partition(":")[0] for fact in lost}))
    for path, parts in released.closed_lists.items():
        for name in present.closed_lists.get(path, set()) - parts:
            found[f"{path}::{name}"] = "added to an exhaustive list"
    return found


def named_in(changelog: str, released_version: str) -> set[str]:
    """The paths in the newest section of a changelog. The section of the released version is about earlier changes."""
    sections = re.split(r"^## ", changelog, flags=re.MULTILINE)[1:]
    if not sections or sections[0].split()[0] == released_version:
        return set()
    names = set()
    for code in re.findall(r"`([^`]+)`", sections[0]):
        for owner, members, member in re.findall(r"((?:\w+::)+)(?:\{([^}]*)\}|(\w+))", code):
            names.update(owner + name.strip() for name in (members or member).split(","))
    return names


def unnamed(found: dict[str, str], names: set[str]) -> dict[str, str]:
    return {path: how for path, how in found.items() if not any(f"::{path}".endswith(f"::{name}") for name in names)}


def main() -> None:
    # The collector would search millions of parsed objects again and again, and find nothing.
    gc.disable()
    released, present, version, changelog, *packages = sys.argv[1:]
    found = changes(Api(Path(released), packages), Api(Path(present), packages))
    missing = unnamed(found, named_in(Path(changelog).read_text(encoding="utf-8"), version))
    if missing:
        lines = [f"{path}: {how}" for path, how in sorted(missing.items())]
        sys.exit("\n".join([*lines, f"name these in a section of {changelog} above {version}, such as `Node::{{forget, mesh}}`"]))
    print(f"{changelog} names all {len(found)} changes of the Rust API since {version}")


if __name__ == "__main__":
    main()
