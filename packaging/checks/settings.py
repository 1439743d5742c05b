"""Checks that every documented flag passes through each Helm chart unchanged, and that the binary accepts the result.

    settings.py PROGRAM CHART STORE-CHART      (in an empty directory)

The flags come from the command reference, which a test keeps equal to the code, so a new flag is checked automatically. It gets
its default and the choices that its help text quotes, or else a sample for its type. If it needs other values, add them to SAMPLES.
"""

import json
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from rendered import Chart, CheckError, Container, Release, create_secrets, expect, run

REFERENCE = Path(__file__).resolve().parents[2] / "docs/reference/commands"

COMMON_VALUES = """
image: {repository: kontiki}
backup: {claimName: backups, keySecretName: age}
extraVolumes: [{name: files, secret: {secretName: tls}}]
extraVolumeMounts: [{name: files, mountPath: /files}]
"""
MEMBER_VALUES = COMMON_VALUES + "tls: {client: {secretName: tls}, peer: {secretName: tls}}"
STANDBY_VALUES = MEMBER_VALUES + "\nstandby: {enabled: true, source: {endpoints: [https://etcd:2379], tlsSecretName: source}}"
STORE_VALUES = COMMON_VALUES + "tls: {secretName: tls, commonName: member}\nzones: {a: 1}"

# Flags that a chart must refuse, because it sets them itself or because they cannot apply to all pods.
MEMBER_MANAGED = (
    "name|config-file|(data|wal)-dir|initial-cluster(-state)?|force-new-cluster|.*-urls|discovery.*"
    "|(peer-)?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls)|backup-(to|interval|retention|age-key-file)"
)
RESTORE_MANAGED = "name|config-file|(data|wal)-dir|initial-cluster|initial-advertise-peer-urls"
STANDBY_MANAGED = "from|to|prefix|(from-)?tenant|(from|to)-(cacert|cert|key|user|password)"
STORE_MANAGED = (
    "config-file|check-config|data-dir|join|replace|zone|backup-(to|age-key-file)"
    "|(peer-)?(listen|advertise|cert-file|key-file|trusted-ca-file)"
)


@dataclass
class Value:
    """A value as a user writes it in YAML, and the text that must reach the binary."""

    written: str
    expected: str


def plain(*texts: str) -> list[Value]:
    return [Value(text, text) for text in texts]


def quoted(text: str) -> Value:
    return Value(json.dumps(text), text)


SWITCH = [*plain("true", "false"), Value("on", "true"), quoted("true"), quoted("false")]
SAMPLES_BY_TYPE = {
    "NUMBER": plain("1000000"),
    "N": plain("1000000"),
    "TIME": plain("1h30m"),
    "DURATION": plain("1h30m"),
    "SIZE": plain("100GiB", "107374182400"),
    "TEXT": plain("sample"),
    "NAME": plain("Sample_1.a", "7"),
    "LIST": [*plain("a.example,b.example"), Value("[a.example, b.example]", "a.example,b.example")],
}
# The values for the flags that match a pattern. The first matching pattern applies.
SAMPLES = {
    ".*crl-file": plain("/files/ca.crl"),
    ".*ca-file|cacert": plain("/files/ca.crt"),
    ".*cert-file": plain("/files/tls.crt"),
    "age-key-file": plain("/etc/kontiki/backup/age.key"),
    ".*key-file": plain("/files/tls.key"),
    ".*s3-endpoint": plain("https://storage.example"),
    ".*s3-region": plain("eu-north-1"),
    "auth-token": plain("simple", "jwt,priv-key=/files/tls.key,sign-method=ES256,ttl=10m"),
    "auto-compaction-retention": plain("0", "1000000"),
    "backup-(retention|changes-interval)": plain("0", "4w"),
    "cipher-suites": plain("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
    "cors": [quoted("*"), Value("[https://a.example, https://b.example]", "https://a.example,https://b.example")],
    "feature-gates": plain("StopGRPCServiceOnDefrag=true"),
    "initial-cluster-token": [quoted("a: b # {{ c }} $(POD_NAME) $$ 'd'"), quoted("12345678901234567890")],
    "enable-log-rotation": plain("true"),
    "audit-log-file": [Value("stdout", "stdout")],
    "audit-log-prefixes": [Value("[orders/, config/]", "orders/,config/")],
    "log-outputs": [Value("[stderr, /var/lib/kontiki/log]", "stderr,/var/lib/kontiki/log")],
    "log-rotation-config-json": [quoted('{"maxsize": 5}'), Value('{"maxsize": 5}', '{"maxsize":5}')],
    "quota-backend-bytes": plain("0", "-1", "8589934592"),
    "tenant-ports": plain("24000-24999"),
    "tls-max-version": plain("TLS1.3"),
}
# Flags that exclude another flag. The others are checked together, which saves hundreds of renderings.
ALONE = {"peer-cert-allowed-hostname", "allow-plaintext"}


@dataclass
class Flag:
    name: str
    # Empty for a switch.
    type: str
    help: str

    def samples(self) -> list[Value]:
        for pattern, values in SAMPLES.items():
            if re.fullmatch(pattern, self.name):
                return values
        if not self.type:
            return SWITCH
        documented = re.findall(r"Default: `([^`]+)`\.", self.help) + re.findall(r'"([a-z]+)"', self.help)
        values = [Value(text, text) if text[0].isalnum() else quoted(text) for text in dict.fromkeys(documented)]
        values = values or SAMPLES_BY_TYPE.get(self.type, [])
        expect(values, f"--{self.name} has no default and no sample: add one to SAMPLES in {__file__}")
        return values


def flag_items(page: str, heading: str) -> list[str]:
    """The list items that describe flags in the section with this heading."""
    text = (REFERENCE / page).read_text().split(f"# {heading}\n")[1].split("\n## kontiki ")[0].replace("\n  ", " ")
    return re.findall(r"^- (`-.*)", text, re.MULTILINE)


def item_flags(item: str) -> list[Flag]:
    """The flags of a list item, which either describes them or links to the command that does."""
    label, description = item.split(": ", 1)
    types = dict(re.findall(r"`(?:-\w, )?--([-\w]+) ?([^`]*)`", label))
    if link := re.fullmatch(r"See \[`(.+)`\]\((.+)#.+\)\.", description):
        flags = [flag for flag in documented_flags(link[2], link[1]) if flag.name in types]
    else:
        flags = [Flag(name, placeholder, description) for name, placeholder in types.items()]
    expect(len(flags) == label.count("`-"), f"cannot read all flags in the reference's item {item}")
    return flags


def documented_flags(page: str, heading: str) -> list[Flag]:
    """The flags of the command with this heading, without those that the binary always rejects."""
    flags = [flag for item in flag_items(page, heading) for flag in item_flags(item)]
    expect(flags, f"cannot find the flags of `{heading}` in {page}")
    return [flag for flag in flags if not flag.help.startswith("Rejected:")]


def settable(chart: Chart, section: str, flags: list[Flag], managed: str) -> list[Flag]:
    """Checks that the chart refuses the managed flags by name, and returns the other flags."""
    for flag in flags:
        if re.fullmatch(managed, flag.name):
            chart.expect_refusal(as_yaml(section, {flag.name: quoted("x")}), f": {flag.name} ")
    return [flag for flag in flags if not re.fullmatch(managed, flag.name)]


def combinations(flags: list[Flag]) -> Iterator[dict[str, Value]]:
    """Sets of settings that together contain every sample of every flag."""
    groups = [[flag for flag in flags if flag.name not in ALONE], *([flag] for flag in flags if flag.name in ALONE)]
    for group in groups:
        samples = {flag.name: flag.samples() for flag in group}
        for number in range(max(map(len, samples.values()))):
            yield {name: values[number % len(values)] for name, values in samples.items()}


def as_yaml(section: str, settings: dict[str, Value]) -> str:
    return section + "".join(f"\n    {name}: {value.written}" for name, value in settings.items())


def expect_settings(container: Container, settings: dict[str, Value]) -> None:
    for name, value in settings.items():
        # Only `kontiki server` has switches that are on by default. The other commands take no --NAME=false.
        if value.expected == "false" and container.args[0] != "server":
            expect(not container.values(name), f"--{name} is false, but the container gets it")
        else:
            container.expect_flag(name, value.expected)


def check_member_settings(program: str, chart: Chart) -> None:
    flags = settable(chart, "settings:", documented_flags("server.md", "kontiki server"), MEMBER_MANAGED)
    for settings in combinations(flags):
        member = chart.render(as_yaml("settings:", settings)).container()
        expect_settings(member, settings)
        member.run(program, "--check-config")
    expect(not chart.render("settings: {console: null}").container().values("console"), "null does not remove a setting")
    chart.expect_refusal("settings: {initial-cluster-token: 12345678901234567890}", "in quotes")
    print(f"kontiki server: {len(flags)} flags")


def check_member_values(program: str, chart: Chart) -> None:
    """The flags that have values of their own in the chart."""
    for interval, retention, memory in (("1w", "4w", "4Gi"), ("1h30m", "0", "1.5GB"), ("1d", '"0"', "1073741824")):
        tenants = f"enabled: true, adminNames: [member], peerNames: [member], memory: {memory}, idleTimeout: 1500ms"
        member = chart.render(f"backup: {{interval: {interval}, retention: {retention}}}\ntenants: {{{tenants}}}").container()
        member.expect_flag("backup-interval", interval)
        member.expect_flag("backup-retention", retention.strip('"'))
        member.expect_flag("tenant-memory", memory)
        member.expect_flag("tenant-idle-timeout", "1500ms")
        member.run(program, "--check-config")


def take_backup(program: str, member: Container) -> None:
    """Runs a single member with the chart's backup flags until it has taken a backup."""
    flags = [member.local(arg) for arg in member.args if arg.startswith("--backup-")]
    flags += [f"--{flag}-urls=unix://client:1" for flag in ("listen-client", "advertise-client")]
    flags += ["--listen-peer-urls=http://127.0.0.1:0", "--data-dir=original", "--log-level=error"]
    Path("backups").mkdir(exist_ok=True)
    deadline = time.monotonic() + 180
    with subprocess.Popen([program, "server", *flags], env={}) as process:
        try:
            while not has_backup(program):
                expect(process.poll() is None and time.monotonic() < deadline, "the member has taken no backup")
                time.sleep(0.2)
        finally:
            process.terminate()


def has_backup(program: str) -> bool:
    try:
        return bool(clusters(program)[0]["restorable"])
    except (CheckError, IndexError):
        return False


def clusters(program: str) -> list[dict[str, object]]:
    listing = run([program, "backup", "list", "--from=backups", "--age-key-file=age/age.key", "--write-out=json"], {})
    return list(json.loads(listing)["clusters"])


def check_restore(program: str, chart: Chart) -> None:
    take_backup(program, chart.render("").container())
    enabled = "restore:\n  enabled: true"
    own_key = "backup: {keySecretName: ''}\nextraVolumes: [{name: files, secret: {secretName: age}}]"
    for values in (
        "settings: {backup-changes-interval: 1s, backup-s3-region: a}",
        own_key + "\nsettings: {backup-age-key-file: /files/age.key}",
        own_key + "\nenv: [{name: ETCD_BACKUP_AGE_KEY_FILE, value: /files/age.key}]",
    ):
        release = chart.render(f"{enabled}\n{values}")
        release.container("initContainers").run(program)
        release.container().run(program, "--check-config")
    keyless = chart.render(f"{enabled}\n{own_key}").container("initContainers")
    try:
        keyless.run(program)
    except CheckError as error:
        expect("encrypted" in str(error), str(error))
    else:
        raise CheckError("backup.keySecretName has not encrypted the backup")

    section = enabled + "\n  flags:"
    flags = settable(chart, section, documented_flags("backup.md", "kontiki backup restore"), RESTORE_MANAGED)
    # These must fit the backup and each other.
    targets = [
        {"from": "/var/backups/kontiki", "cluster": str(clusters(program)[0]["cluster"]), "backup": "1"},
        {"revision": "1", "bump-revision": "1000000000", "mark-compacted": "true"},
        {"all": "true", "tenant-ports": "24000-24999"},
        {"all": "true", "without-ports": "true", "assume-complete-settings": "true"},
    ]
    # The backup has no later point to recover to and no named tenants, so the binary only parses these.
    later = [
        {"time": "2026-12-24T18:00:00Z"},
        {"revision": "2000000", "log-index": "3000000"},
        {"all": "true", "except": "shop,billing", "tenants-of": "1a-2b-2"},
    ]
    for target in targets + later:
        settings = {name: quoted(text) if name == "cluster" else Value(text, text) for name, text in target.items()}
        restore = chart.render(as_yaml(section, settings)).container("initContainers")
        expect_settings(restore, settings)
        restore.run(program, *(["--help"] if target in later else []))
    for settings in combinations([flag for flag in flags if not any(flag.name in target for target in targets + later)]):
        restore = chart.render(as_yaml(section, settings)).container("initContainers")
        expect_settings(restore, settings)
        restore.run(program)
    print(f"kontiki backup restore: {len(flags)} flags")


def follower_of(release: Release) -> Container:
    return release.container_of(release.objects("Deployment")["blue-kontiki-standby"])


def check_follower_flags(program: str, chart: Chart) -> None:
    section = "standby:\n  flags:"
    flags = settable(chart, section, documented_flags("standby.md", "kontiki standby follow"), STANDBY_MANAGED)
    for settings in combinations(flags):
        follower = follower_of(chart.render(as_yaml(section, settings)))
        expect_settings(follower, settings)
        # There is no source, so the binary only parses the flags.
        usage = follower.run(program, "--help")
        for name in follower.environment.keys() - {"TMPDIR"}:
            expect(f"[env: {name}=" in usage, f"the follower does not read {name}")
    follower = follower_of(chart.render((Path(__file__).parent / "standby.yaml").read_text()))
    prefix = "/a: b # {{ .Release.Name }} $(TMPDIR) $$ 'c' \"d\""
    own = ["--from-tenant=007", f"--prefix={prefix}", "--tenant=true", "--assume-same-source", "--compare-interval=0"]
    expect(follower.args == ["standby", "follow", *own], f"the follower gets {follower.args}")
    run([program, *follower.args, "--help"], {})
    print(f"kontiki standby follow: {len(flags)} flags")


def check_follower_connections(chart: Chart) -> None:
    """The follower gets the addresses of both sides, and each side's files from that side's secret."""
    source_ca, member_ca = {"FROM_CACERT": "source/ca.crt"}, {"TO_CACERT": "tls/ca.crt"}
    source = source_ca | {"FROM_CERT": "source/tls.crt", "FROM_KEY": "source/tls.key"}
    member = member_ca | {"TO_CERT": "tls/tls.crt", "TO_KEY": "tls/tls.key"}
    for values, scheme, replicas, files in (
        ("replicas: 5", "https", 5, source | member),
        ("standby: {source: {clientCertificate: false}}", "https", 3, source_ca | member),
        ("tls: {client: {requireCertificate: false}}", "https", 3, source | member_ca),
        ("tls: {client: {secretName: ''}}\nstandby: {source: {tlsSecretName: ''}}", "http", 3, {}),
    ):
        follower = follower_of(chart.render(values))
        urls = (f"{scheme}://blue-kontiki-{n}.blue-kontiki-members.default.svc.cluster.local:2379" for n in range(replicas))
        expected = {f"KONTIKI_{name}": str(Path(file).resolve()) for name, file in files.items()}
        expected |= {"KONTIKI_FROM": "https://etcd:2379", "KONTIKI_TO": ",".join(urls), "TMPDIR": str(Path("data").resolve())}
        found = {name: follower.local(value) for name, value in follower.environment.items()}
        expect(found == expected, f"with {values}, the follower gets {found} instead of {expected}")


def selectors(node: object) -> Iterator[dict[str, str]]:
    """The labels of every label selector in a part of a manifest."""
    if isinstance(node, list):
        for item in node:
            yield from selectors(item)
    elif isinstance(node, dict):
        for key, value in node.items():
            yield from [value.get("matchLabels", value)] if key in ("selector", "labelSelector") else selectors(value)


def check_follower_labels(chart: Chart) -> None:
    """Only the Deployment selects the follower, and it selects no member."""
    tenants = (Path(__file__).parent / "tenants.yaml").read_text()
    release = chart.render(tenants + "standby: {tenant: shop}\nserviceMonitor: {enabled: true}")
    for kind in ("Deployment", "StatefulSet"):
        (workload,) = release.objects(kind).values()
        labels = workload["spec"]["template"]["metadata"]["labels"].items()
        selecting = {item["kind"] for item in release.manifests if any(found.items() <= labels for found in selectors(item))}
        expected = {kind} if kind == "Deployment" else {kind, "Service", "PodDisruptionBudget"}
        expect(selecting == expected, f"the pods of the {kind} are selected by {selecting} instead of {expected}")


def check_store_settings(program: str, chart: Chart) -> None:
    flags = settable(chart, "settings:", documented_flags("store.md", "kontiki store"), STORE_MANAGED)
    for settings in combinations(flags):
        store = chart.render(as_yaml("settings:", settings)).container()
        # The stores must still accept their own certificate.
        if names := settings.pop("peer-cert-allowed-cn", None):
            store.expect_flag("peer-cert-allowed-cn", "member," + names.expected)
        store.expect_flag("backup-age-key-file", "/etc/kontiki/backup/age.key")
        expect_settings(store, settings)
        store.run(program, "--check-config")
    expect(not chart.render("settings: {gc-keep: null}").container().values("gc-keep"), "null does not remove a setting")
    chart.expect_refusal("settings: {rack: n}", "in quotes")
    print(f"kontiki store: {len(flags)} flags")


def check_zones(program: str, chart: Chart) -> None:
    zones = ["a", "A", "1", "y", "dc-1", "dc.1", "dc_1", "EU-FRANKFURT-1-AD-1", "z" * 62 + "1", "z" * 62 + "2"]
    release = chart.render(json.dumps({"zones": dict.fromkeys(zones, 1)}))
    names = {}
    for name, stateful_set in release.objects("StatefulSet").items():
        expect(re.fullmatch("[a-z][-a-z0-9]{0,50}[a-z0-9]", name), f"{name} is not a valid name for a StatefulSet")
        zone = stateful_set["spec"]["template"]["spec"]["nodeSelector"]["topology.kubernetes.io/zone"]
        names[zone] = name
        store = release.container(stateful_set=name)
        store.expect_flag("zone", zone)
        expect(store.values("advertise")[0] in store.environment["KONTIKI_STORE_JOIN"].split(","), f"{name} is not in --join")
        store.run(program, "--check-config")
    expect(sorted(names) == sorted(zones), f"some zones have no StatefulSet of their own: {names}")
    # A different name would detach an existing installation from its volumes.
    expect(names["dc-1"] == "blue-kontiki-store-dc-1" and names["A"] == "blue-kontiki-store-a-c4e70a88", f"renamed: {names}")
    chart.expect_refusal(f"zones: {{A: 1}}\nremoved: [{names['A']}-0]", "cannot rejoin")
    chart.expect_refusal("zones: {a b: 1}", "not a valid Kubernetes label value")
    chart.expect_refusal("zones: {y: 1}", "in quotes")


def main(program: str, member_package: str, store_package: str) -> None:
    create_secrets()
    members = Chart(member_package, MEMBER_VALUES)
    check_member_settings(program, members)
    check_member_values(program, members)
    check_restore(program, members)
    standby = Chart(member_package, STANDBY_VALUES)
    check_follower_flags(program, standby)
    check_follower_connections(standby)
    check_follower_labels(standby)
    stores = Chart(store_package, STORE_VALUES)
    check_store_settings(program, stores)
    check_zones(program, stores)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    try:
        main(*sys.argv[1:])
    except CheckError as error:
        sys.exit(f"settings: {error}")
