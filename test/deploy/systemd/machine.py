"""A Debian machine with systemd and SSH. The caller is in private mount, PID and network namespaces."""

import os
import subprocess
from pathlib import Path

from sandbox import run, wait_for

USER = "ops"
# These would act on the host's kernel or disk.
MASKED = ["systemd-binfmt.service", "proc-sys-fs-binfmt_misc.automount", "timers.target", "e2scrub_reap.service"]


class Machine:
    def __init__(self, name):
        self.names, self.ports = [f"{name}.example.com", name], {}

    def boot(self, debian, scratch, cgroups):
        name = self.names[-1]
        self.root, upper, work = (scratch / name / part for part in ["root", "upper", "work"])
        for directory in [self.root, upper, work, cgroups / name]:
            directory.mkdir(parents=True)
        run("mount", "-t", "overlay", "-o", f"lowerdir={debian},upperdir={upper},workdir={work}", "overlay", self.root)
        files = {"hostname": name, "hosts": Path("/etc/hosts").read_text(), "resolv.conf": "", "machine-id": ""}
        for path, text in (files | {"sudoers.d/drill": f"{USER} ALL=(ALL) NOPASSWD: ALL\n"}).items():
            (self.root / "etc" / path).write_text(text)
        for unit in MASKED:
            (self.root / "etc/systemd/system" / unit).symlink_to("/dev/null")
        command = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', cgroups / name / "cgroup.procs"]
        command += ["nsenter", f"--net=/run/netns/{name}", "unshare", "--mount", "--uts", "--ipc", "--cgroup", "--pid"]
        command += ["--kill-child", Path(__file__).with_name("boot"), self.root]
        parent = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True)
        # The parent shares the mount namespace, so its root directory changes too.
        assert wait_for(lambda: os.path.exists(f"/proc/{parent.pid}/root/run/systemd/private"), 60), "no systemd"
        self.init = run("pgrep", "--parent", str(parent.pid)).strip()
        self.run(f"systemctl start ssh systemd-user-sessions; useradd --create-home --shell /bin/bash {USER}", "root")

    def attempt(self, script, user=USER, text=""):
        command = ["nsenter", "--target", self.init, "--all", "setpriv", "--reuid", user, "--regid", user]
        command += ["--init-groups", "--reset-env", "bash", "-euo", "pipefail", "-c", f"exec 2>&1; cd; {script}"]
        return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, timeout=400, check=False)

    def run(self, script, user=USER, text=""):
        result = self.attempt(script, user, text)
        assert result.returncode == 0, f"{self.names[-1]}: {script}\n{result.stdout}"
        return result.stdout.strip()

    def refuse(self, script, reason):
        result = self.attempt(script)
        assert result.returncode != 0 and reason in result.stdout, f"{script} must fail: {reason}\n{result.stdout}"

    def expect(self, script, text):
        """Waits until the output has the text, whatever the exit code."""
        found = wait_for(lambda: text in self.attempt(script).stdout, 90)
        assert found, f"{self.names[-1]}: {script} does not print `{text}`\n{self.attempt(script).stdout}"

    def unit(self, name):
        return self.run(f"systemctl show --value --property {name} vltava")
