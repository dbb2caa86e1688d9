"""Follows the recipe of docs/production.md, and then makes an operator's mistakes. Started by `run`."""

import os
import re
import shutil
import sys
import time
from pathlib import Path

from machine import USER, Machine

from sandbox import REPOSITORY, connect, wait_for

ADMIN = "--command-config secure-1/client.properties"
DOCTOR = f"vltava doctor {ADMIN}"
JOURNAL = "sudo journalctl --unit vltava --lines 40 --output cat"
INSTALL = "sudo dpkg -i vltava_*.deb"
CONFIG = "/etc/vltava/server.properties"

workstation = Machine("workstation")
nodes = first, second, third = [Machine(f"kafka-{number}") for number in (1, 2, 3)]


def follow(heading, machine=workstation):
    """Runs the sections whose heading matches, and saves their properties under the name that the text gives."""
    sections = re.split(r"^##+ ", (REPOSITORY / "docs/production.md").read_text(), flags=re.MULTILINE)
    sections = [section for section in sections if re.match(heading, section)]
    assert sections, f"docs/production.md has no section {heading}"
    for section in sections:
        for language, text in re.findall(r"```(\w*)\n(.*?)```", section, re.DOTALL):
            if language == "properties":
                machine.run(f"cat >{re.search('Save this as `(.*?)`', section)[1]}", text=text)
            else:
                machine.run(text.replace("amd64", "$(dpkg --print-architecture)"))


def prerequisites(debian, scratch, cgroups):
    connect([workstation, *nodes], scratch)
    for machine in [workstation, *nodes]:
        machine.boot(debian, scratch, cgroups)
    shutil.copy(next(scratch.glob("*.deb")), workstation.root / "home" / USER)
    workstation.run(INSTALL)
    key = workstation.run("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; cat .ssh/id_ed25519.pub")
    for node in nodes:
        node.run("mkdir .ssh; cat >.ssh/authorized_keys", text=key)
        workstation.run(f"ssh-keyscan {node.names[0]} >>.ssh/known_hosts")


def check_records():
    assert workstation.run(f"vltava consume pay --from-beginning --exit-at-end {ADMIN} 2>/dev/null") == "salary"


def check_healthy():
    for node in nodes:
        node.expect("curl -s localhost:19092/health", "healthy\n")
    workstation.run(DOCTOR)


def recipe():
    follow(r"\d")
    workstation.run(f"vltava topic create pay {ADMIN}; echo salary | vltava produce pay {ADMIN}")
    workstation.run(f"vltava acl allow alice --consume pay --group pay {ADMIN}")
    workstation.run(f"vltava consume pay --group pay --from-beginning --exit-at-end {ADMIN}")
    settings = workstation.run(f"vltava config describe --topic pay --all {ADMIN}")
    assert re.search(r"min.insync.replicas\W+2\b", settings), settings
    workstation.refuse("vltava topic list --bootstrap kafka-1.example.com:9092 --timeout 3", "--command-config")
    first.expect("sudo cat /var/log/vltava/audit.json", "User:admin")
    check_healthy()


def busy_port():
    third.run("sudo systemctl stop vltava")
    third.run("sudo systemd-run --unit squatter --socket-property ListenStream=9092 sleep infinity")
    third.refuse("sudo systemctl start vltava", "failed")
    # By default, systemd gives up after five.
    assert wait_for(lambda: int(third.unit("NRestarts")) > 14, 120), third.unit("Result")
    third.run("sudo systemctl stop 'squatter.*'")
    check_healthy()


def reinstallation():
    process = third.unit("MainPID")
    third.run(INSTALL)
    assert third.unit("MainPID") != process and third.unit("StatusText") == "started"
    third.run(f"sudo systemctl disable --now vltava; {INSTALL}")
    assert (third.unit("UnitFileState"), third.unit("ActiveState")) == ("disabled", "inactive")
    third.run("sudo systemctl enable --now vltava")
    check_healthy()


def single_broker():
    workstation.refuse(f"cat {CONFIG}", "Permission denied")
    workstation.run("sudo systemctl enable --now vltava; curl -sf localhost:19092/health/live")


def wrong_cluster():
    """The workstation's broker is the development cluster."""
    workstation.run("echo bootstrap.servers=localhost:9092 >dev.properties")
    for options in ["-X bootstrap.servers=localhost:9092", "--command-config dev.properties"]:
        workstation.run("vltava topic create pay")
        workstation.run(f"VLTAVA_BOOTSTRAP=kafka-1.example.com:9092 vltava topic delete pay {options}")
        assert "pay" not in workstation.run("vltava topic list")
    check_records()


def protected_topics():
    # The first schema creates the registry's topic.
    password = workstation.run("sed -n s/^sasl.password=//p secure-1/client.conf")
    request = f"""--user admin:{password} --json '{{"schema": "\\"string\\""}}'"""
    url = "https://localhost:18081/subjects/pay-value/versions"
    first.expect(f"sudo curl -sS --cacert /etc/vltava/authority.pem {request} {url}", '"id"')
    for topic in ["_schemas", "__consumer_offsets"]:
        workstation.refuse(f"vltava topic delete {topic} {ADMIN}", "vltava.internal.topics.deletion.protection")
        workstation.run(f"vltava topic describe {topic} {ADMIN}")
    workstation.run(f"vltava config alter --topic pay vltava.deletion.protection=true {ADMIN}")
    workstation.refuse(f"vltava topic delete pay {ADMIN}", "vltava.deletion.protection")
    check_records()


def start_without_security():
    first.run("sudo systemctl stop vltava")
    first.refuse("sudo -u vltava timeout 60 vltava serve --data-dir /var/lib/vltava", "--remove-security")
    first.run("sudo systemctl start vltava")
    check_records()


def readable_passwords():
    second.run(f"sudo chmod 644 {CONFIG}; sudo systemctl restart vltava")
    second.expect(JOURNAL, f"{CONFIG} holds a password")
    workstation.expect(DOCTOR, f"{CONFIG} holds a password")
    second.run(f"sudo chmod 600 {CONFIG}; sudo systemctl restart vltava")
    check_healthy()


def start_before_configuring():
    """Replaces the cluster."""
    for node in nodes:
        node.run(f"sudo dpkg --purge vltava; sudo rm -r /var/lib/vltava; {INSTALL}")
        assert node.unit("ActiveState") == "inactive"
        node.run("sudo systemctl start vltava")
    follow("4")
    first.run("sudo systemctl restart vltava")
    workstation.expect(DOCTOR, "controller.quorum.voters lists 3 nodes")
    for node in [second, third]:
        node.refuse("sudo systemctl restart vltava", "failed")
        node.expect(JOURNAL, "a new node needs an empty one")
        follow("Start over", node)
    follow("4")
    check_healthy()


STEPS = [
    recipe,
    busy_port,
    reinstallation,
    single_broker,
    wrong_cluster,
    start_without_security,
    protected_topics,
    readable_passwords,
    start_before_configuring,
]


def main():
    assert os.getpid() == 1, "start this drill with test/deploy/systemd/run"
    os.umask(0o022)
    prerequisites(*map(Path, sys.argv[1:]))
    print(first.run("systemctl --version").splitlines()[0], flush=True)
    for step in STEPS:
        began = time.monotonic()
        try:
            step()
        except Exception:
            for node in nodes:
                print(f"== {node.names[-1]}\n{node.attempt(JOURNAL).stdout}", flush=True)
            raise
        print(f"ok {step.__name__} ({time.monotonic() - began:.0f} s)", flush=True)
    print(f"{len(STEPS)} passed")


if __name__ == "__main__":
    main()
