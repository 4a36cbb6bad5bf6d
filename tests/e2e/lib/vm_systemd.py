"""./dev vm systemd [STEP...]: skiff as a service on Debian's kernel, systemd and systemd-resolved, with cgroups v2 alone.

The guest's root is an overlay of this machine's files and an ext4 disk, which keeps what the guest
writes across boots. A power cut kills QEMU, so the guest's page cache is lost.

The first step runs before any other, and they depend on that one only. The name `hardened` selects the steps for
`skiff install --hardened`, which need no other, and `fleet` those for disk images, which have a machine of their own."""
import contextlib
import json
import pathlib
import re
import tempfile
import time

import releases
import sandbox
import vm
from common import GREEN, ROOT, SKIFF, text_of
from images import docker_archive
from manifests import busybox_pod

INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mkdir -p /host /disk /new /dev
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
/busybox mount -t ext4 /dev/vda /disk
/busybox mkdir -p /disk/upper /disk/work /disk/data
/busybox mount -t overlay -o lowerdir=/host,upperdir=/disk/upper,workdir=/disk/work overlay /new
/busybox mkdir -p /new/var/lib/skiff
/busybox mount --bind /disk/data /new/var/lib/skiff
if [ ! -e /disk/prepared ]; then
  /busybox cp /tests /new/prepare.sh && /busybox chroot /new /bin/sh -e /prepare.sh || /busybox poweroff -f
  /busybox touch /disk/prepared
  /busybox sync
fi
[ -z "$build_only" ] || /busybox poweroff -f
exec /busybox switch_root /new /lib/systemd/systemd
"""
# None of the host's services start. A shell on the second serial port runs the test's commands.
PREPARE = """export PATH=/usr/sbin:/usr/bin:/sbin:/bin
rm -rf /etc/systemd/system /etc/rc?.d /etc/fstab /etc/resolv.conf /.dockerenv /etc/skiff* /usr/local/bin/skiff* /lib/modules
mkdir -p /etc/systemd/system/multi-user.target.wants /var/lib/skiff
ln -s {kernel}/lib/modules /lib/modules
echo box > /etc/hostname
mkdir /etc/skiff.yaml.d
echo "node-ip: 127.0.0.1" > /etc/skiff.yaml.d/vm.yaml
cp -r {resolved}/lib/. /lib/
cp -r {resolved}/usr/. /usr/
echo systemd-resolve:x:60999:60999::/:/usr/sbin/nologin >> /etc/passwd
echo systemd-resolve:x:60999: >> /etc/group
ln -s /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
cd /etc/systemd/system
for unit in getty.target timers.target systemd-logind.service ldconfig.service systemd-tmpfiles-setup.service; do ln -s /dev/null $unit; done
cat > shell.service <<END
[Unit]
DefaultDependencies=no
After=basic.target
[Service]
ExecStart=/bin/sh -c 'stty raw -echo; echo "done 0"; exec sh'
StandardInput=tty
StandardOutput=tty
TTYPath=/dev/ttyS1
Environment=HOME=/root SYSTEMD_PAGER= SYSTEMD_COLORS=0 TERM=dumb PS1= PS2= KUBECONFIG=/var/lib/skiff/kubeconfig
END
ln -s ../shell.service /lib/systemd/system/systemd-resolved.service multi-user.target.wants/
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: bare}
spec:
  volumes: [{name: host, hostPath: {path: /var/lib/skiff/test}}]
  containers:
  - name: main
    image: local/box:1
    command: [sh, -c, "echo start >> /host/trace; trap 'echo term >> /host/trace; exit 0' TERM; sleep 9999 & wait"]
    lifecycle: {preStop: {exec: {command: [sh, -c, "echo preStop >> /host/trace"]}}}
    volumeMounts: [{name: host, mountPath: /host}]
"""
CRON_JOB = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: yearly}
spec:
  schedule: "0 0 1 1 *"
  jobTemplate: {spec: {suspend: true, template: {spec: {restartPolicy: Never, containers: [{name: main, image: local/box:1}]}}}}
"""


def fetch_resolved():
    """Unpacked instead of installed, because the package would replace this machine's resolv.conf."""
    directory = vm.KERNEL.parent / "systemd-resolved"
    if not directory.exists():
        with tempfile.TemporaryDirectory() as tmp:
            version = vm.output("dpkg-query", "-W", "-f", "${Version}", "systemd", text=True)
            vm.output("apt-get", "-qq", "download", f"systemd-resolved={version}", cwd=tmp)
            vm.output("dpkg-deb", "-x", next(pathlib.Path(tmp).glob("*.deb")), directory)
    return directory


class Machine(vm.Machine):
    def __init__(self, in_chroot=""):
        """`in_chroot` is a script that completes the disk before the first boot. It finds files in $FILES."""
        super().__init__("journalctl -u 'skiff*' -n 30 -o cat")
        self.release = vm.fetch_kernel()
        (self.home / "root").mkdir()
        prepare = PREPARE.format(kernel=vm.KERNEL, resolved=fetch_resolved()) + f"FILES={self.home}\n{in_chroot}"
        modules = [*vm.FIRST_MODULES, "virtio_blk", "crc32c_generic", "ext4"]
        (self.home / "initrd").write_bytes(vm.initramfs(self.home / "root", self.release, modules, INIT, prepare))
        vm.output("mke2fs", "-q", "-t", "ext4", self.home / "disk", "2G")
        docker_archive(self.home / "box.tar", "local/box:1", ["sh"])

    def boot(self, clock="utc", kernel_flags="", devices=()):
        self.start(
            ["qemu-system-x86_64", *vm.ACCELERATION, "-rtc", f"base={clock}", *devices],
            ["-serial", "chardev:shell"],
            vm.KERNEL / "boot" / f"vmlinuz-{self.release}",
            f"console=ttyS0 systemd.show_status=0 systemd.unit=multi-user.target {kernel_flags}",
        )

    def shut_down(self, command):
        self.shell.sendall(f"systemctl {command}\n".encode())
        self.process.wait(600)
        self.shell.close()
        assert "Waiting for process" not in text_of(self.home / "console"), "systemd waited for a process"


machine = None
READY = "skiff kubectl get --raw /readyz"
INSTALLED = "/usr/local/bin/skiff"
PACKAGED = "/usr/lib/skiff/skiff"
TRACE = "/var/lib/skiff/test/trace"


def create(manifest):
    machine.until(f"skiff kubectl create -f - <<'END'\n{manifest}\nEND")


def pod_has_started(times):
    machine.until(f"test $(grep -c start {TRACE}) = {times}")


def the_package_is_installed_in_1970():
    machine.boot()
    machine.run("test -e /sys/fs/cgroup/cgroup.controllers")
    machine.until("systemctl is-active systemd-resolved")
    machine.run(
        f"date -s @1000; mkdir -p /tmp/dpkg; dpkg --admindir /tmp/dpkg -i {machine.home}/package/skiff_*.deb; systemctl enable --now skiff"
    )
    machine.until(READY)
    machine.until(f"mkdir -p /var/lib/skiff/test; skiff image import {machine.home}/box.tar")
    create(POD)
    pod_has_started(1)


def certificates_and_cron_jobs_follow_clock_steps():
    process = machine.run("systemctl show -p MainPID skiff")
    machine.run("date -s 2028-06-01")
    machine.until(READY)
    create(CRON_JOB)
    machine.run("date -s '2029-01-01 00:00:01'")
    machine.until("skiff kubectl get jobs -o name | grep yearly")
    machine.run("date -s 2030-06-01")
    machine.until(READY)
    machine.run("date -s @2000")
    machine.until(READY)
    machine.run(f"date -s @{int(time.time())}")
    assert machine.run("systemctl show -p MainPID skiff") == process, "skiff was restarted"


def systemd_keeps_restarting():
    machine.run("echo 'no-such-flag: 1' >> /etc/skiff.yaml; kill -9 $(systemctl show -p MainPID --value skiff)")
    machine.until("test $(systemctl show -p NRestarts --value skiff) -ge 8")
    machine.run("sed -i /no-such-flag/d /etc/skiff.yaml")
    machine.until(READY)
    pod_has_started(1)


def the_pod_runs():
    machine.until("skiff kubectl exec bare -- true")


@contextlib.contextmanager
def pod_events(expected):
    """Checks what the pod adds to its trace."""
    the_pod_runs()
    before = machine.run(f"cat {TRACE}")
    yield
    pod_has_started((before + expected).count("start"))
    the_pod_runs()
    assert (after := machine.run(f"cat {TRACE}")) == before + expected, after


def a_package_upgrade_keeps_pods():
    process = machine.run("systemctl show -p MainPID skiff")
    with pod_events(""):
        machine.run(f"dpkg --admindir /tmp/dpkg -i {machine.home}/package/skiff_*.deb")
    assert machine.run("systemctl show -p MainPID skiff") != process, "skiff was not restarted"


def a_failed_package_upgrade_is_rolled_back():
    with pod_events(""):
        # The service fails for as long as the binary is the new copy.
        machine.run(
            f"""mkdir /etc/systemd/system/skiff.service.d; ln -f {PACKAGED} /usr/local/good
            printf '[Service]\\nExecStartPre=test {PACKAGED} -ef /usr/local/good\\n' > /etc/systemd/system/skiff.service.d/fail.conf
            dpkg --admindir /tmp/dpkg -i {machine.home}/package/skiff_*.deb 2>&1 | tee /dev/stderr | grep 'rolled back to the previous'
            rm -r /etc/systemd/system/skiff.service.d; dpkg --admindir /tmp/dpkg --configure skiff"""
        )


def the_oom_killer_spares_the_service_but_not_its_containers():
    the_pod_runs()
    scores = machine.run(
        """cat /proc/$(systemctl show -p MainPID --value skiff)/oom_score_adj
        skiff kubectl exec bare -- cat /proc/1/oom_score_adj /proc/self/oom_score_adj"""
    )
    assert scores == "-999\n1000\n1000\n", scores


def limits_are_set_and_enforced():
    def limited(name, script):
        resources = {"limits": {"cpu": "500m", "memory": "32Mi"}}
        create(
            json.dumps(
                busybox_pod(
                    name, script, restartPolicy="Never", container={"image": "local/box:1", "resources": resources}
                )
            )
        )

    # The shell survives unless the kernel kills the whole container.
    limited("large", "tail /dev/zero; sleep 9999")
    limited("idle", "exec sleep 9999")
    machine.until("skiff kubectl get pod large | grep OOMKilled")
    machine.until("skiff kubectl exec idle -- true")
    machine.run("systemctl daemon-reexec")  # systemd must leave the pods' cgroups alone
    seen = machine.run(
        "skiff kubectl exec idle -- sh -c 'cd /sys/fs/cgroup; cat cpu.max cpu.weight memory.max /proc/1/oom_score_adj'"
    )
    assert seen == "50000 100000\n59\n33554432\n-997\n", seen
    machine.until("skiff kubectl top pod idle | grep Mi")
    machine.run("skiff kubectl delete pod large idle --now")


def restart_gracefully(command, **boot):
    with pod_events("preStop\nterm\nstart\n"):
        machine.shut_down(command)
        machine.boot(**boot)


def a_reboot_is_graceful():
    restart_gracefully("reboot")


def a_shutdown_is_graceful_and_the_clock_may_be_lost():
    restart_gracefully("poweroff", clock="2000-01-01")
    assert int(machine.run("date +%s")) < time.time() - 86400, "the guest has the right time"
    machine.run(f"date -s @{int(time.time())}")
    the_pod_runs()


def binary():
    """The packaged copy, which a concurrent build does not replace."""
    return machine.home / "package" / "skiff-linux-amd64"


def a_power_cut_after_skiff_install():
    machine.run(f"systemctl disable --now skiff; sync; SKIFF_NODE_LABEL=from=environment {binary()} install")
    machine.run("skiff kubectl create configmap acknowledged")
    machine.cut_power()
    machine.boot()
    machine.until("skiff kubectl get configmap acknowledged")
    machine.run(
        "skiff kubectl get nodes -l from=environment -o name | grep box; systemctl cat skiff | grep /usr/local/bin/skiff"
    )
    the_oom_killer_spares_the_service_but_not_its_containers()


def prepare_upgrade():
    """Makes /tmp/old a copy of the installed binary, and /tmp/new one that differs from it."""
    machine.run(
        f"""test -e {INSTALLED} || {binary()} install
        cp {INSTALLED} /tmp/old; cp /tmp/old /tmp/new; echo >> /tmp/new; ln -f {INSTALLED} /usr/local/good; sync"""
    )


def an_upgrade_keeps_pods():
    prepare_upgrade()
    with pod_events(""):
        machine.run(f"/tmp/new install; cmp /tmp/new {INSTALLED}")


def a_failed_upgrade_is_rolled_back():
    prepare_upgrade()
    with pod_events(""):
        # The service fails for as long as the binary differs from the installed one.
        machine.run(
            f"""mkdir /etc/systemd/system/skiff.service.d
            printf '[Service]\\nExecStartPre=test {INSTALLED} -ef /usr/local/good\\n' > /etc/systemd/system/skiff.service.d/fail.conf
            /tmp/new install 2>&1 | tee /dev/stderr | grep 'rolled back to the previous version'
            rm -r /etc/systemd/system/skiff.service.d; systemctl daemon-reload; cmp /tmp/old {INSTALLED}"""
        )


def a_version_that_keeps_crashing_is_rolled_back_but_a_power_cut_does_not_count():
    prepare_upgrade()
    machine.run("/tmp/new install; skiff kubectl create configmap on-probation; cp /tmp/old /tmp/new /var/tmp; sync")
    for crashes in range(3):
        if crashes == 2:
            machine.until(f"{READY} && sync")  # a failure is counted at the next start
            machine.cut_power()
            machine.boot()
        machine.until(READY)
        machine.run(f"cmp /var/tmp/new {INSTALLED}; sync; kill -9 $(systemctl show -p MainPID --value skiff); sleep 1")
    machine.until(f"cmp /var/tmp/old {INSTALLED} && skiff kubectl get configmap on-probation")
    machine.until("skiff status | grep 'was rolled back'")


def cut_power_when(condition, command):
    """Runs `command` and cuts the power as soon as the bash test `condition` holds.

    A real-time process polls, and then stops skiff, so the moment does not depend on how fast the host reacts."""
    machine.run(
        f"""sync; {command} >/dev/null 2>&1 &
        chrt -f 1 bash -c 'exec 3<> <(:)
            until [[ {condition} ]]; do kill -0 $0 || exit 1; read -t 0.001 -u 3; done
            kill -STOP $0 $(< /proc/$0/task/$0/children) $(< /sys/fs/cgroup/system.slice/skiff.service/cgroup.procs) || true' $!"""
    )
    machine.cut_power()


def interrupt_upgrade(condition, name, **boot):
    prepare_upgrade()
    machine.run(f"skiff kubectl create configmap {name}")
    cut_power_when(condition, "/tmp/new install -- --https-port 7443")
    machine.boot(**boot)
    machine.until(f"skiff kubectl get configmap {name}")
    machine.run(f"cmp /tmp/old {INSTALLED}; test $(grep -c 7443 /etc/skiff.yaml) = 0")
    the_pod_runs()


def a_power_cut_while_an_upgrade_saves_the_state():
    interrupt_upgrade("-e /var/lib/skiff/before-upgrade/skiff.yaml", "saving")


def a_power_cut_before_the_new_version_has_started():
    interrupt_upgrade(f"-e /var/lib/skiff/before-upgrade/pending && ! {INSTALLED} -ef {INSTALLED}.previous", "starting")
    machine.run("journalctl -b -u skiff | grep 'rolled back an interrupted upgrade'")
    machine.run(f"/tmp/new install; cmp /tmp/new {INSTALLED}")


def the_ca_is_renewed_after_years_without_power_and_after_a_clock_step():
    expiry = "openssl x509 -in /var/lib/skiff/pki/ca.crt -noout -enddate | grep"
    machine.shut_down("poweroff")
    machine.boot(clock="2040-01-01")  # systemd resets a clock that is over 15 years later than its own build
    machine.until(f"{expiry} 2049 && {READY}")
    machine.run("date -s 2060-06-01")
    machine.until(f"{expiry} 2070 && {READY}")
    the_pod_runs()
    machine.run(f"date -s @{int(time.time())}")
    the_pod_runs()


def pods_run_without_the_memory_controller_and_status_says_so():
    machine.cut_power()
    machine.boot(kernel_flags="cgroup_disable=memory")
    the_pod_runs()
    machine.until("skiff status | grep 'limits on memory are not enforced'")


def power_cuts_during_skiff_install_and_the_first_start():
    machine.run("dpkg --admindir /tmp/dpkg -r skiff")
    machine.run(
        f'{binary()} uninstall --yes; rm -rf /var/lib/skiff/test /etc/skiff.yaml; test -z "$(ls -A /var/lib/skiff)"'
    )
    cut_power_when(f"-e {INSTALLED}", f"{binary()} install")
    machine.boot()
    machine.run(f"test ! -e {INSTALLED} || cmp {binary()} {INSTALLED}")
    cut_power_when("-e /var/lib/skiff/pki/ca.key", f"{binary()} install")
    machine.boot()
    machine.until(f"skiff image import {machine.home}/box.tar")
    machine.run("mkdir /var/lib/skiff/test")
    create(POD)
    the_pod_runs()


UPLINK_UNIT = """[Unit]
Before=network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link add uplink up type dummy
ExecStart=ip address add 192.0.2.2/24 dev uplink
ExecStart=ip route add default via 192.0.2.1
[Install]
WantedBy=network-online.target"""
CONTROL_PLANE = "skiff-control-plane"
# Each of these succeeds for the single process, which is root.
ATTEMPTS = {
    "read the node's key": "cat /var/lib/skiff/pki/node.key",
    "read a pod's token": "cat /run/skiff/volumes/pods/*/volumes/*/*/token",
    "read container logs": "ls /var/log/pods",
    "read /etc/shadow": "cat /etc/shadow",
    "read a home directory": "cat /home/canary",
    "see other processes": "cat /proc/1/cmdline",
    "signal the agent": "kill -0 $(cat /etc/agent.pid)",
    "write outside its directory": "touch /srv/open/file",
    "change the binary": f"touch {INSTALLED}",
    "change the kubeconfig": "touch /etc/skiff.kubeconfig",
    "open a disk": "head -c 1 /dev/vda",
    "read the kernel's log": "dmesg",
    "write a sysctl": "echo box > /proc/sys/kernel/domainname",
    "create a namespace": "unshare --user true",
    "change the network": "ip link set lo up",
    "control systemd": "systemctl set-environment A=b",
}


def a_hardened_installation_runs_pods():
    if machine.process:
        machine.run(f"dpkg --admindir /tmp/dpkg -r skiff; {binary()} uninstall --yes")
    else:
        machine.boot()
    machine.run(
        f"""rm -rf /var/lib/skiff/test /etc/skiff.yaml /etc/skiff.yaml.d/vm.yaml
        echo '{UPLINK_UNIT}' > /etc/systemd/system/uplink.service; systemctl enable --now uplink
        {binary()} install --hardened -- --node-label from=flags --disable helm"""
    )
    machine.run("export KUBECONFIG=; skiff kubectl get nodes -l from=flags -o wide | grep 'box  *Ready.*192.0.2.2'")
    machine.run(f"KUBECONFIG= skiff image import {machine.home}/box.tar")
    machine.run("mv /etc/resolv.conf /etc/resolv.off")  # no nameserver answers behind the dummy uplink
    machine.run("KUBECONFIG= skiff encryption status | grep secrets")
    status = machine.run("KUBECONFIG= skiff status")
    assert GREEN.search(status), status
    machine.run("mv /etc/resolv.off /etc/resolv.conf")
    machine.environment = "export KUBECONFIG=/etc/skiff.kubeconfig\n"
    create(json.dumps(busybox_pod("plain", "exec sleep 9999", container={"image": "local/box:1"})))
    create(POD)
    machine.until("skiff kubectl exec plain -- cat /proc/1/status | grep 'Seccomp:.2'")
    machine.until("skiff kubectl get pod bare | grep PodSecurity")


def the_oom_killer_spares_both_services_but_not_their_containers():
    scores = machine.run(
        f"""for unit in skiff {CONTROL_PLANE}; do cat /proc/$(systemctl show -p MainPID --value $unit)/oom_score_adj; done
        skiff kubectl exec plain -- cat /proc/1/oom_score_adj"""
    )
    assert scores == "-999\n-999\n1000\n", scores


def the_control_plane_cannot_reach_the_host():
    """Runs a shell in a copy of the control plane's unit, and as its user."""
    status = machine.run(f"cat /proc/$(systemctl show -p MainPID --value {CONTROL_PLANE})/status")
    for expected in "CapBnd:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2":
        assert expected in status and "Uid:\t0" not in status, status
    attempts = {**ATTEMPTS, "read its own key": f"cat /var/lib/{CONTROL_PLANE}/pki/ca.key"}
    script = "".join(f'({command}) >/dev/null 2>&1 && echo "{what}"\n' for what, command in attempts.items())
    machine.run(
        f"""cat > /etc/attempts.sh <<'END'\n{script}true\nEND
        echo open > /home/canary; mkdir -p -m 777 /srv/open; systemctl show -p MainPID --value skiff > /etc/agent.pid
        sed -e '/^Exec/d; /^Restart=/d; /^Before=/d; /^Watchdog/d' \\
            -e 's|^.Service.$|&\\nType=oneshot\\nUser={CONTROL_PLANE}\\nExecStart=sh /etc/attempts.sh\\nStandardOutput=truncate:/tmp/reached|' \\
            /etc/systemd/system/{CONTROL_PLANE}.service > /run/systemd/system/attempts.service
        systemctl daemon-reload; systemctl start attempts"""
    )
    reached = machine.run("cat /tmp/reached").splitlines()
    assert reached == ["read its own key"], f"the control plane can {reached}"
    as_root = machine.run("sh /etc/attempts.sh").splitlines()
    assert as_root == list(attempts), f"root can only {as_root}"


def a_hardened_installation_is_upgraded_and_rolled_back():
    container = "skiff kubectl get pod plain -o jsonpath={..containerID}"
    before = machine.run(container)
    prepare_upgrade()
    # Only the control plane fails, for as long as the binary differs from the installed one.
    machine.run(
        f"""mkdir /etc/systemd/system/{CONTROL_PLANE}.service.d
        printf '[Service]\\nExecStartPre=test {INSTALLED} -ef /usr/local/good\\n' > /etc/systemd/system/{CONTROL_PLANE}.service.d/fail.conf
        /tmp/new install -- --https-port 7443 2>&1 | tee /dev/stderr | grep 'rolled back to the previous version'
        rm -r /etc/systemd/system/{CONTROL_PLANE}.service.d; cmp /tmp/old {INSTALLED}
        test -z "$(grep -l :7443 /etc/skiff.kubeconfig /etc/skiff.yaml; grep 7443 /etc/{CONTROL_PLANE}.yaml)"
        /tmp/new install
        for unit in skiff {CONTROL_PLANE}; do cmp /tmp/new /proc/$(systemctl show -p MainPID --value $unit)/exe; done"""
    )
    machine.until("skiff kubectl exec plain -- true")
    assert machine.run(container) == before, "the pod was restarted"


def a_hardened_control_plane_is_restored():
    """The snapshot is larger than the 1 MB that systemd allows for a service's credentials."""
    machine.run(
        """head -c 700000 /dev/urandom > /tmp/large; skiff kubectl create configmap large --from-file /tmp/large
        skiff snapshot save /tmp/saved; test $(stat -c %s /tmp/saved) -gt 1048576; skiff kubectl create configmap later"""
    )
    guide = (ROOT / "docs/guides/hardened-installation.md").read_text()
    machine.run(re.search(r"```\n(systemctl stop.*?)```", guide, re.S)[1].replace("SNAPSHOT", "/tmp/saved"))
    machine.until("skiff kubectl exec plain -- true")
    machine.run("skiff kubectl get configmap later 2>&1 | grep NotFound")


def a_hardened_installation_starts_at_boot_and_is_removed():
    machine.shut_down("reboot")
    machine.boot()
    machine.until("skiff kubectl exec plain -- true")
    left = machine.run(
        """skiff uninstall --yes >/dev/null
        find /etc /usr/local/bin /var/lib /var/lib/private /var/lib/skiff/ /etc/systemd/system/multi-user.target.wants \\
            /etc/systemd/system -mindepth 1 -maxdepth 1 -path '*skiff*' | sort; pgrep skiff || true"""
    )
    assert left == "/etc/skiff.yaml.d\n/var/lib/skiff\n", left


APP = json.dumps(busybox_pod("app", "exec sleep 9999", container={"image": "local/box:1"}))
BUILD_IMAGE = f"""mount -t proc proc /proc; mount -t tmpfs tmpfs /run; mount -t devtmpfs devtmpfs /dev
https_proxy=http://builder.invalid {SKIFF} install --no-start
test ! -e /etc/skiff.env
mkdir /var/lib/skiff/preload /var/lib/skiff/manifests
cp $FILES/box.tar /var/lib/skiff/preload
echo '{APP}' > /var/lib/skiff/manifests/app.json
{INSTALLED} generalize
"""
identities = []


def has_its_own_identity():
    machine.until("skiff kubectl exec app -- true")
    identity = machine.run(
        """skiff kubectl get nodes -o name
        cd /var/lib/skiff/pki; sha256sum ca.key service-account.key encryption.keys cluster-id"""
    ).splitlines()
    assert re.fullmatch(r"node/box-\w{8}", identity[0]) and len(identity) == 5, identity
    assert not set(identity) & set(identities), identity
    identities.extend(identity)


def machines_from_an_image_that_was_built_in_a_chroot_differ():
    global machine
    if machine and machine.process:
        machine.cut_power()
    machine = Machine(BUILD_IMAGE)
    with contextlib.suppress(AssertionError):  # it stops before its shell starts
        machine.boot(kernel_flags="build_only=1")
    machine.cut_power()
    assert "The next start makes new keys" in text_of(machine.home / "console")
    vm.output("cp", "--sparse=always", machine.home / "disk", machine.home / "image")
    machine.boot()
    has_its_own_identity()
    machine.cut_power()
    (machine.home / "image").rename(machine.home / "disk")
    machine.boot()
    has_its_own_identity()


def a_machine_from_the_disk_of_one_that_has_run_differs_from_it():
    machine.run("skiff kubectl create configmap private; rm /var/lib/skiff/preload/*; skiff generalize --yes")
    machine.cut_power()
    machine.boot(devices=["-device", "i6300esb"])
    has_its_own_identity()
    machine.run("skiff kubectl get configmap private 2>&1 | grep NotFound")


def a_hardware_watchdog_resets_a_machine_that_hangs():
    guide = (ROOT / "docs/guides/unattended-nodes.md").read_text()
    machine.run("modprobe i6300esb\n" + re.search(r"```\n(mkdir -p /etc/systemd.*?)```", guide, re.S)[1])
    machine.until("journalctl -b | grep 'Using hardware watchdog'")
    machine.run("sleep 40; sync")  # no reset while systemd runs
    # A kernel that has panicked would spin, and emulated seconds would then take minutes.
    machine.run("echo 1 > /sys/fs/cgroup/init.scope/cgroup.freeze")
    assert machine.process.wait(600) == 0  # QEMU ends at a reset


FLEET_STEPS = [
    machines_from_an_image_that_was_built_in_a_chroot_differ,
    a_machine_from_the_disk_of_one_that_has_run_differs_from_it,
    a_hardware_watchdog_resets_a_machine_that_hangs,
]
HARDENED_STEPS = [
    a_hardened_installation_runs_pods,
    the_oom_killer_spares_both_services_but_not_their_containers,
    the_control_plane_cannot_reach_the_host,
    a_hardened_installation_is_upgraded_and_rolled_back,
    a_hardened_control_plane_is_restored,
    a_hardened_installation_starts_at_boot_and_is_removed,
]
STEPS = [
    the_package_is_installed_in_1970,
    certificates_and_cron_jobs_follow_clock_steps,
    systemd_keeps_restarting,
    a_package_upgrade_keeps_pods,
    a_failed_package_upgrade_is_rolled_back,
    the_oom_killer_spares_the_service_but_not_its_containers,
    limits_are_set_and_enforced,
    a_reboot_is_graceful,
    a_shutdown_is_graceful_and_the_clock_may_be_lost,
    a_power_cut_after_skiff_install,
    an_upgrade_keeps_pods,
    a_failed_upgrade_is_rolled_back,
    a_version_that_keeps_crashing_is_rolled_back_but_a_power_cut_does_not_count,
    a_power_cut_while_an_upgrade_saves_the_state,
    a_power_cut_before_the_new_version_has_started,
    the_ca_is_renewed_after_years_without_power_and_after_a_clock_step,
    pods_run_without_the_memory_controller_and_status_says_so,
    power_cuts_during_skiff_install_and_the_first_start,
]


def main(names):
    global machine
    known = [step.__name__ for step in STEPS] + ["hardened", "fleet"]
    if not set(names) <= set(known):
        return "the steps are:\n  " + "\n  ".join(known)
    if names == ["fleet"]:
        return sandbox.run_steps(*FLEET_STEPS)
    machine = Machine()
    releases.package(SKIFF, machine.home / "package")
    if names == ["hardened"]:
        return sandbox.run_steps(*HARDENED_STEPS)
    steps = STEPS[:1] + [step for step in STEPS[1:] if not names or step.__name__ in names]
    steps += HARDENED_STEPS if not names or "hardened" in names else []
    return sandbox.run_steps(*steps, *(FLEET_STEPS if not names or "fleet" in names else []))
