"""The AWS module without AWS: plans of a mocked provider, and machines that boot in folders."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

from services.installation import OPENTOFU, installed

from replicated_exchange.harness.deadlines import scaled

DEPLOY = Path(__file__).parents[2] / "deploy"
_TOOLS = "cat chmod cp cut dirname ln mkdir mktemp rm sed sha256sum tar touch"
"""The only real programs that a boot can call."""
_STAND_INS = {
    **dict.fromkeys(
        ("apt-get", "chown", "getent", "useradd", "sysctl", "systemctl", "systemd-tmpfiles"), ""
    ),
    "blkid": '[ -s "$2" ] || exit 2',
    "mkfs.xfs": 'echo xfs >"$2"',
    "mount": 'touch "$EXCHANGE_MACHINE_ROOT/mounted"',
    "mountpoint": '[ -e "$EXCHANGE_MACHINE_ROOT/mounted" ]',
    # S3 answers only for the objects that the policy of the machine's role names.
    "aws": '[[ $(<"$EXCHANGE_MACHINE_ROOT/policy") = *"\\"arn:aws:s3:::${4#s3://}\\""* ]] &&\n'
    'cp "$EXCHANGE_MACHINE_ROOT/../s3/${4#s3://}" "$5"',
    "python3": 'mkdir -p "$4/bin" && cp "$PATH/pip" "$PATH/exchange" "$4/bin"',
    "pip": "",
    "exchange": '[ ! -e "$EXCHANGE_MACHINE_ROOT/refuse" ]',
}


class Plan:
    """The planned values of one run of `tofu test`."""

    def __init__(self, plan: dict[str, Any]) -> None:
        values = plan["planned_values"]
        self._resources = values["root_module"].get("resources", [])
        self.outputs = {name: one.get("value") for name, one in values.get("outputs", {}).items()}

    def all(self, address: str) -> dict[Any, dict[str, Any]]:
        """The instances of a resource, by their keys."""
        found = (one for one in self._resources if f"{one['type']}.{one['name']}" == address)
        return {one.get("index"): one["values"] for one in found}

    def allows(self, source: str, role: str, protocol: str, port: int) -> bool:
        """Whether the group of `role` lets in a role or a network. The mock gives all groups one
        id, so the names in a rule identify them."""
        return any(
            rule["tags"]["Name"] == f"exchange-{role}"
            and (rule["cidr_ipv4"] or rule["description"].rpartition(" ")[2]) == source
            and rule["ip_protocol"] == protocol
            and rule["from_port"] <= port <= rule["to_port"]
            for rule in self.all("aws_vpc_security_group_ingress_rule.this").values()
        )


def tofu_test(folder: Path, variables: dict[str, Any]) -> dict[str, Plan]:
    """Run the module's own tests on a copy; returns the plan of each run."""
    prefix = installed(OPENTOFU)
    for name in ("aws", "systemd"):
        shutil.copytree(DEPLOY / name, folder / name, ignore=shutil.ignore_patterns(".terraform*"))
    (folder / "aws" / "terraform.tfvars.json").write_text(json.dumps(variables))
    # With an override OpenTofu needs no `init`, asks no registry, and does not hash the provider.
    (provider,) = prefix.glob("plugins/*/hashicorp/aws/*/*")
    override = f'"registry.terraform.io/hashicorp/aws" = "{provider}"'
    (folder / "tofurc").write_text(
        f"provider_installation {{\ndev_overrides {{\n{override}\n}}\n}}"
    )
    environment = {
        "HOME": str(folder),
        "TF_CLI_CONFIG_FILE": str(folder / "tofurc"),
        "AWS_EC2_METADATA_DISABLED": "true",
        "GOGC": "400",
    }
    lines = []
    for words in (["fmt", "-check", "-recursive"], ["test", "-json", "-verbose"]):
        done = subprocess.run(
            [prefix / "bin" / "tofu", *words],
            cwd=folder / "aws",
            env=environment,
            capture_output=True,
            text=True,
            timeout=scaled(300),
            check=False,
        )
        lines = done.stdout.splitlines()
        assert done.returncode == 0, ([one for one in lines if len(one) < 5_000], done.stderr)
    events = [json.loads(line) for line in lines]
    return {one["@testrun"]: Plan(one["test_plan"]) for one in events if "test_plan" in one}


def fill_bucket(folder: Path, plan: Plan, tls: Path) -> Path:
    """The objects of the module, and the keys that the operator uploads."""
    bucket = folder / "s3" / plan.outputs["bucket"]
    shutil.copytree(tls, bucket / "tls")
    for name in ("configuration", "file", "machine"):
        for one in plan.all(f"aws_s3_object.{name}").values():
            (path := bucket / one["key"]).parent.mkdir(exist_ok=True)
            content = Path(one["source"]).read_bytes() if one["source"] else one["content"].encode()
            path.write_bytes(content)
    return bucket


class Instance:
    """A folder with the files of the user data. Programs that would change a system only write
    their arguments down."""

    def __init__(self, folder: Path, plan: Plan, name: str) -> None:
        self.root = folder / name
        self.user_data = plan.all("aws_instance.machine")[name]["user_data"]
        for one in json.loads(self.user_data.removeprefix("#cloud-config\n"))["write_files"]:
            self.write(one["path"], one["content"]).chmod(int(one.get("permissions", "644"), 8))
        self.write("policy", plan.all("aws_iam_role_policy.machine")[name]["policy"])
        self._bash = shutil.which("bash")
        for program, body in _STAND_INS.items():
            note = f'echo {program} "$@" >>"$EXCHANGE_MACHINE_ROOT/calls"'
            self.write(f"bin/{program}", f"#!{self._bash}\n{note}\n{body}\n").chmod(0o755)
        for tool in _TOOLS.split():
            (self.root / "bin" / tool).symlink_to(shutil.which(tool))
        (self.root / "opt").mkdir()

    def write(self, path: str, text: str) -> Path:
        (file := self.root / path.lstrip("/")).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def attach(self, disk: str = "nvme-Amazon_Elastic_Block_Store_vol0123") -> None:
        self.write(f"dev/disk/by-id/{disk}", "")

    def run(self, verb: str = "boot") -> tuple[str, list[str]]:
        """Run exchange-machine; returns its complaint, and the calls that it has made."""
        calls = self.write("calls", "")
        done = subprocess.run(
            [self._bash, self.root / "usr/local/sbin/exchange-machine", verb],
            env={
                "EXCHANGE_MACHINE_ROOT": str(self.root),
                "PATH": str(self.root / "bin"),
                "TMPDIR": os.fspath(self.root),
            },
            capture_output=True,
            text=True,
            timeout=scaled(60),
            check=False,
        )
        complaint = f"exit {done.returncode}: {done.stderr}" if done.returncode else ""
        return complaint, calls.read_text().splitlines()
