#!/usr/bin/env python3
"""Checks that new installations have volumes, and that those of released charts and manifests can be upgraded.

    upgrades.py        needs PyYAML, Helm's library, kubectl, and the history of the repository

Exits with 77 if kubectl or the history is missing.
"""

import json
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

import yaml

RELEASES = subprocess.check_output(["scripts/earlier", "--list", "all"], text=True).split()
CHART = "deploy/helm/bellwether"
STATEFULSET = "deploy/kubernetes/statefulset"
# Fields of a workload that Kubernetes refuses to change.
IMMUTABLE = ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"]
# Seconds that a stopping node may need for its clients, after the drain.
CLIENTS_S = 15


class Objects:
    """The objects of an installation."""

    def __init__(self, manifests: str, notes: str = "") -> None:
        self.all, self.notes = [d for d in yaml.safe_load_all(manifests) if d], notes
        self.workload = self.of("StatefulSet", "DaemonSet")[0]
        self.pod = self.workload["spec"]["template"]["spec"]
        self.has_claim = "volumeClaimTemplates" in self.workload["spec"]
        self.variables = {entry["name"]: entry for entry in self.pod["containers"][0]["env"]}
        self.votes = "BELLWETHER_STREAM_VOTES" not in self.variables
        files = (d["data"]["bellwether.toml"] for d in self.of("ConfigMap") if "bellwether.toml" in d["data"])
        self.settings = tomllib.loads(next(files))
        self.warns = any(d["metadata"]["name"].endswith("-warning-no-volumes") for d in self.all)

    def of(self, *kinds: str) -> list[dict]:
        return [d for d in self.all if d["kind"] in kinds]


def render(chart: str | Path, values: dict, cluster: list[dict] | None) -> Objects:
    """Renders a chart for a cluster with these objects; with `None`, `lookup` finds no cluster."""
    with tempfile.NamedTemporaryFile("w") as given, tempfile.NamedTemporaryFile("w") as present:
        for file, content in (given, values), (present, cluster):
            json.dump(content, file)
            file.flush()
        helm = [sys.executable, "deploy/checks/helm.py", "render", chart, "mesh", "events", given.name, present.name]
        done = subprocess.run(helm, check=False, capture_output=True, text=True)
    if done.returncode:
        raise ValueError(done.stderr)
    return Objects(done.stdout, done.stderr)


def kustomize(folder: str | Path) -> Objects:
    return Objects(subprocess.check_output(["kubectl", "kustomize", folder], text=True))


def expect(holds: object, what: str) -> None:
    if not holds:
        sys.exit(f"not true: {what}")


def check_new(what: str, new: Objects) -> None:
    expect(new.has_claim and all(v["name"] != "data" for v in new.pod["volumes"]), f"{what}: the data is on a claim")
    expect(new.votes and not new.warns and "WARNING" not in new.notes, f"{what}: nodes vote, without a warning")
    expect(new.workload["spec"]["podManagementPolicy"] == "Parallel", f"{what}: no pod waits for another")
    mesh = next(d["spec"] for d in new.of("Service") if d["spec"].get("clusterIP") == "None")
    expect(mesh["publishNotReadyAddresses"], f"{what}: pods that are not ready find each other")
    budget = new.of("PodDisruptionBudget")[0]["spec"]
    expect(budget["maxUnavailable"] == 1, f"{what}: maintenance stops one node at a time")
    expect(budget["unhealthyPodEvictionPolicy"] == "AlwaysAllow", f"{what}: unready pods can be evicted")
    check_stop(what, new)


def check_stop(what: str, new: Objects) -> None:
    pause = new.pod["containers"][0]["lifecycle"]["preStop"]["sleep"]["seconds"]
    variable = new.variables.get("BELLWETHER_DRAIN_TIMEOUT_MS", {})
    drain = int(variable.get("value", new.settings.get("drain_timeout_ms", 10_000))) // 1000
    expect(drain == (10 if new.has_claim else 120), f"{what}: only pods without volumes get more time to drain")
    grace = new.pod["terminationGracePeriodSeconds"]
    copy = new.settings.get("copy_timeout_ms", 30_000) // 1000
    expect(grace > pause + drain + copy + CLIENTS_S, f"{what}: a stop fits the grace period")


def check_upgrade(what: str, old: Objects, new: Objects, has_chosen_none: bool = False) -> None:
    for field in IMMUTABLE:
        expect(old.workload["spec"].get(field) == new.workload["spec"].get(field), f"{what}: {field} is unchanged")
    expect(new.votes, f"{what}: nodes vote")
    check_stop(what, new)
    expect(new.warns != (new.has_claim or has_chosen_none), f"{what}: an object warns if volumes are missing")
    expect(not new.notes or ("WARNING" in new.notes) != new.has_claim, f"{what}: the notes warn if there are none")


def check_release(commit: str, folder: Path) -> None:
    # Kubernetes cannot give claims to the released `statefulset`: the manual has the steps that replace it.
    for kind in ("daemonset", "persistent"):
        path = f"deploy/kubernetes/{kind}"
        if kind == "persistent" and not (folder / path).exists():
            continue
        check_upgrade(f"{path} of {commit}", kustomize(folder / path), kustomize(path))
    old, new = kustomize(folder / STATEFULSET).workload["spec"], kustomize(STATEFULSET).workload["spec"]
    expect(old["selector"] == new["selector"], f"{STATEFULSET} of {commit}: its replacement adopts the running pods")
    # `--reuse-values` replaces the defaults of the new chart with those of the installed chart.
    reusing = shutil.copytree(CHART, folder / "reusing")
    shutil.copy(folder / CHART / "values.yaml", reusing)
    cases = [{}, {"kind": "DaemonSet"}] if commit == RELEASES[0] else [{}, {"storage": {"size": "4Gi"}}]
    for values in cases:
        old, what = render(folder / CHART, values, []), f"the chart of {commit} with {values}"
        check_upgrade(what, old, render(CHART, values, old.all))
        check_upgrade(f"{what}, --reuse-values", old, render(reusing, values, old.all))
        # `helm template` sees no cluster, at the installation as at the upgrade.
        old = render(folder / CHART, values, None)
        # A StatefulSet without a size is refused, with the advice to say `none`.
        new = render(CHART, values or {"storage": {"size": "none"}}, None)
        check_upgrade(f"{what}, helm template", old, new, has_chosen_none=not values)


def check_refused(values: dict, cluster: list[dict] | None, words: str) -> None:
    try:
        render(CHART, values, cluster)
    except ValueError as err:
        expect(words in str(err), f"the error for {values} has `{words}`: {err}")
    else:
        expect(False, f"{values} is refused")


def check_chart() -> None:
    check_new("the chart", render(CHART, {}, []))
    claimed = render(CHART, {"storage": {"size": "3Gi", "className": "fast"}}, [])
    check_upgrade("an upgrade without values", claimed, render(CHART, {}, claimed.all))
    bare = render(CHART, {"storage": {"size": "none"}}, [])
    expect(not bare.has_claim and bare.votes, "the size `none` gives no claim, and nodes vote")
    check_refused({"storage": {"size": "4Gi"}}, bare.all, "Add volumes")
    check_refused({}, None, "If it already runs without volumes, set `none`")
    check_refused({"storage": {"size": "none"}}, claimed.all, "cannot remove")
    check_refused({"seeds": ["192.0.2.1:7400"]}, [], "networkPolicy.mesh")
    for carry in (False, True):
        nodes = render(CHART, {"carry": carry, "networkPolicy": {"mesh": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]}}, [])
        rules = nodes.of("NetworkPolicy")[0]["spec"]["ingress"]
        opened = sum({"port": 7400, "protocol": "TCP"} in rule["ports"] for rule in rules)
        expect((nodes.settings.get("carry", False), opened) == (carry, 2 * carry), f"`carry` is {carry}: only carriers admit TCP 7400")
    expect(bare.settings["copy_timeout_ms"] == 300_000, "a stopping node gets time for the copies of its streams")
    expect(bare.settings["history_bytes"] == 256 << 20, "a node without a claim keeps 256 MiB of history")
    for size, settings, history in (("1500Mi", "", 150_000_000), ("1Ti", "", 1 << 30), ("4Gi", "history_bytes = 0", 0)):
        sized = render(CHART, {"storage": {"size": size}, "settings": settings}, None)
        expect(sized.settings.get("history_bytes") == history, f"a claim of {size} has {history} bytes of history")


def check_placement() -> None:
    fixed = render(CHART, {"domain": "rack-1", "ephemeral": True, "affinity": {"nodeAffinity": {}}}, None)
    expect(fixed.settings["domain"] == "rack-1" and fixed.settings["ephemeral"], "`domain` and `ephemeral` are set")
    expect(not fixed.warns and "`seeds` is empty" in fixed.notes, "ephemeral nodes need seeds, and no volumes")
    expect(fixed.pod["affinity"].keys() == {"nodeAffinity", "podAntiAffinity"}, "`affinity` keeps the zones apart")
    variable, sources = {"name": "BELLWETHER_LOG", "value": "debug"}, [{"configMapRef": {"name": "tuning"}}]
    values = {"domainFromZone": True, "env": [variable], "envFrom": sources, "affinity": {"podAntiAffinity": {}}}
    zoned = render(CHART, values, [])
    expect("BELLWETHER_DOMAIN" in zoned.variables, "`domainFromZone` sets the variable")
    expect(zoned.variables["BELLWETHER_LOG"] == variable, "the container gets `env`")
    expect(zoned.pod["containers"][0]["envFrom"] == sources, "the container gets `envFrom`")
    expect(zoned.pod["affinity"] == values["affinity"], "a given `podAntiAffinity` replaces the default")
    check_refused({"domain": "rack-1", "domainFromZone": True}, [], "either")
    check_refused({"domain": "Rack_1"}, [], "domain")


def main() -> None:
    found = subprocess.run(["git", "cat-file", "-e", RELEASES[0]], check=False, capture_output=True)
    if found.returncode or not shutil.which("kubectl"):
        print("needs kubectl and the history of the repository")
        sys.exit(77)
    for path in STATEFULSET, "deploy/kubernetes/persistent":
        check_new(path, kustomize(path))
    check_chart()
    check_placement()
    for commit in RELEASES:
        with tempfile.TemporaryDirectory() as folder:
            archive = subprocess.check_output(["git", "archive", commit, "deploy/helm", "deploy/kubernetes"])
            subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
            check_release(commit, Path(folder))


if __name__ == "__main__":
    main()
