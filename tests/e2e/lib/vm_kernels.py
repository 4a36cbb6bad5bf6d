"""./dev vm arm64|arm64-4k|arm64-16k|armv7|linux-5.10: pods on another architecture, page size or kernel release.

An ARM guest cannot run this machine's programs, so each guest has only busybox and skiff, and no init system."""
import collections
import json
import os
import pathlib
import re
import shlex
import shutil
import sys
import tempfile

import clusters
import images
import sandbox
import vm
from common import GREEN, ROOT, SKIFF, metric_value, sh, wait_for
from images import entry, layer
from manifests import busybox_pod, manifest

sys.path.append(str(ROOT / "packaging"))
import sysroot

Guest = collections.namedtuple("Guest", "architecture suite kernel cpu page_kib")
GUESTS = {
    # The processors of the Raspberry Pi 4, which has only ARMv8.0, and of the Raspberry Pi 5.
    "arm64-4k": Guest("arm64", "bookworm", "linux-image-arm64", "cortex-a72", 4),
    "arm64-16k": Guest("arm64", "trixie", "linux-image-arm64-16k", "cortex-a76", 16),
    "armv7": Guest("armhf", "bookworm", "linux-image-armmp", "cortex-a7", 4),  # Raspberry Pi 2
    "linux-5.10": Guest("amd64", "bullseye", "linux-image-amd64", "Westmere", 4),
}
BINARIES = {
    "amd64": SKIFF,
    "arm64": os.environ.get("SKIFF_ARM64", ROOT / "build-arm64/skiff"),
    "armhf": os.environ.get("SKIFF_ARMV7", ROOT / "build-armv7/skiff"),
}
EMULATORS = {
    "amd64": "qemu-system-x86_64 -icount shift=0",
    "arm64": "qemu-system-aarch64 -machine virt -icount shift=0",
    # In real time, because it joins a server outside.
    "armhf": "qemu-system-arm -machine virt,highmem=off -nic tap,ifname=guest,script=no,downscript=no,model=virtio",
}
INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mkdir -p /new /dev
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t ext4 /dev/vda /new
/busybox cp /busybox /tests /new
exec /busybox switch_root /new /busybox sh -e /tests
"""
START = """export PATH=/sbin:/bin HOME=/root PS1= PS2=
/busybox mkdir -p /bin /dev /etc /proc /root /run /sys /tmp /var/lib
/busybox mount -t proc proc /proc
/busybox --install -s /bin
ln -s bin /sbin
mv /skiff /bin
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t devtmpfs devtmpfs /dev
ln -s /proc/self/fd /dev/fd  # without it, TOMOYO fails execveat(2)
mkdir /dev/pts
mount -t devpts devpts /dev/pts
mount -t tmpfs tmpfs /run
hostname box
modprobe dummy
ip link set lo up
ip link set dummy0 up
ip addr add 192.0.2.2/24 dev dummy0
ip route add default via 192.0.2.1
exec </dev/hvc0 >/dev/hvc0
stty raw -echo
echo "done 0"
exec sh /dev/hvc0
"""
CONFINED = {"seccompProfile": {"type": "RuntimeDefault"}}
LIMITED = {"resources": {"limits": {"cpu": "500m", "memory": "32Mi"}}}
machine = None


def fetch(package, architecture, suite):
    """Unpacks a package of any Debian release from this machine's mirror, and returns its directory."""
    directory = vm.KERNEL.parent.resolve() / "guests" / f"{package}_{suite}_{architecture}"
    if directory.exists():
        return directory
    directory.parent.mkdir(exist_ok=True)
    with sandbox.online(), tempfile.TemporaryDirectory(dir=directory.parent) as name:
        tmp = pathlib.Path(name)
        options = sysroot.private_apt(architecture, tmp, suite)
        vm.output("apt-get", *options, "update")
        dependencies = vm.output("apt-cache", *options, "depends", package, text=True)
        kernel = re.search(r"Depends: (linux-image-(\S+))", dependencies)
        vm.output("apt-get", *options, "download", kernel[1] if kernel else package, cwd=tmp)
        vm.output("dpkg-deb", "-x", next(tmp.glob("*.deb")), tmp / "files")
        if kernel:
            vm.index_modules(tmp / "files", kernel[2])
        (tmp / "files").rename(directory)
    return directory


def fetch_busybox(architecture):
    return fetch("busybox-static", architecture, "bookworm") / "bin/busybox"


class Machine(vm.Machine):
    def __init__(self, guest):
        super().__init__("tail -n 20 /log; skiff status || true")
        self.guest = guest

    def boot(self):
        architecture = self.guest.architecture
        kernel, busybox = fetch(self.guest.kernel, architecture, self.guest.suite), fetch_busybox(architecture)
        release = next(kernel.glob("lib/modules/*")).name
        root, files = self.home / "root", self.home / "files"
        root.mkdir()
        modules = ["virtio_pci", "virtio_blk", "virtio_console", "crc32c_generic", "ext4"]
        initrd = vm.initramfs(root, release, modules, INIT, START, kernel, busybox)
        (self.home / "initrd").write_bytes(initrd)
        unused = shutil.ignore_patterns("ethernet", "gpu", "media", "scsi", "sound", "wireless")
        shutil.copytree(kernel / "lib/modules", files / "lib/modules", symlinks=True, ignore=unused)
        arm_archive(files / "arm.tar")
        shutil.copy(BINARIES[architecture], files / "skiff")
        images.docker_archive(files / "box.tar", "local/busybox:1", ["sh"], layers=[images.busybox_rootfs(busybox)])
        vm.output("mke2fs", "-q", "-t", "ext4", "-d", files, self.home / "disk", "4G")
        self.start(
            [*EMULATORS[architecture].split(), "-cpu", self.guest.cpu],
            ["-device", "virtio-serial-pci", "-device", "virtconsole,chardev=shell"],
            kernel / "boot" / f"vmlinuz-{release}",
            f"console={'ttyS0' if architecture == 'amd64' else 'ttyAMA0'} cryptomgr.notests",
            "256M" if architecture == "armhf" else "1G",
        )


def create(document):
    machine.until(f"skiff kubectl create -f - <<'END'\n{json.dumps(document)}\nEND")


def expect(script, expected):
    seen = machine.run(script)
    assert seen.split() == expected.split(), f"{script}: {seen}"


def start_skiff(*arguments):
    machine.run(f"setsid skiff {shlex.join(arguments)} >>/log 2>&1 & echo $! >/pid")


def start_server():
    start_skiff("server")
    machine.until("skiff kubectl get --raw /readyz")


def the_host_check_passes():
    machine.boot()
    print(machine.run("uname -rm"), end="")
    expect("grep -m1 KernelPageSize /proc/self/smaps", f"KernelPageSize: {machine.guest.page_kib} kB")
    machine.run("skiff check")


def the_node_describes_the_machine():
    start_server()
    machine.until("skiff kubectl get node box | grep -w Ready")
    status = json.loads(machine.run("skiff kubectl get node box -o json"))["status"]
    assert status["nodeInfo"]["architecture"] == machine.guest.architecture.removesuffix("hf"), status
    expect("grep MemTotal /proc/meminfo", f"MemTotal: {kibibytes(status['capacity']['memory'])} kB")
    sizes = [kibibytes(name.split("-")[1]) for name in status["capacity"] if name.startswith("hugepages-")]
    expect("ls /sys/kernel/mm/hugepages 2>/dev/null | cat", " ".join(sorted(f"hugepages-{size}kB" for size in sizes)))


def kibibytes(quantity):
    return int(quantity[:-2]) << 10 * "KMG".index(quantity[-2])


def a_confined_pod_has_logs_and_exec():
    machine.until("skiff image import /box.tar")
    create(busybox_pod("box", "echo Grüße; exec sleep 9999", LIMITED, securityContext=CONFINED))
    machine.until("skiff kubectl logs box | grep Grüße")
    expect("echo input | skiff kubectl exec -i box -- cat", "input")
    expect("skiff kubectl exec box -- busybox grep Seccomp: /proc/1/status", "Seccomp: 2")
    machine.run("skiff kubectl exec box -- busybox unshare -U true 2>&1 | grep 'not permitted'")
    create(busybox_pod("plain", "test -t 0 && busybox unshare -U echo allowed", {"tty": True}, restartPolicy="Never"))
    machine.until("skiff kubectl logs plain | grep allowed")


def the_embedded_shim_is_used():
    """If it cannot be executed, skiff silently runs its own binary instead."""
    # The oldest belongs to the pod "box". That of "plain" may exit at any moment.
    shim = min(map(int, machine.run("pidof skiff-shim").split()))
    machine.run(f"test $(stat -Lc %s /proc/{shim}/exe) -lt $(stat -c %s /bin/skiff)")


def limits_are_enforced_and_usage_is_reported():
    expect("skiff kubectl exec box -- sh -c 'cd /sys/fs/cgroup; cat cpu.max memory.max'", "50000 100000 33554432")
    create(busybox_pod("large", "busybox dd if=/dev/zero of=/dev/null bs=64M count=1", LIMITED, restartPolicy="Never"))
    machine.until("skiff kubectl get pod large | grep OOMKilled")
    machine.until("skiff kubectl top pod box | grep Mi")
    metrics = machine.run("skiff kubectl get --raw /metrics | grep ^process_")
    resident = int(machine.run("grep VmRSS /proc/$(cat /pid)/status").split()[1]) << 10
    assert 0.5 < metric_value(metrics, "process_resident_memory_bytes") / resident < 2, f"{resident}: {metrics}"
    machine.run("skiff kubectl delete pod large plain")


def services_dns_ingress_and_policies_work():
    machine.run(
        """skiff kubectl create deployment web --image skiff/demo
        skiff kubectl expose deployment web --port 80 --target-port 8080
        skiff kubectl create ingress web '--rule=/*=web:80'"""
    )
    # A static busybox resolves names only with its own nslookup.
    address = machine.run("skiff kubectl get service web -o jsonpath={.spec.clusterIP}").strip()
    machine.until(f"skiff kubectl exec box -- busybox nslookup -type=a web.default.svc.cluster.local | grep {address}")
    request = f"skiff kubectl exec box -- busybox timeout 3 wget -qO- http://{address} | grep web-"
    machine.until(request)
    machine.until("skiff demo get http://192.0.2.2/ | grep web-")
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}}
    create({**policy, "spec": {"podSelector": {}}})
    machine.until(f"! {request}")
    machine.run("skiff kubectl delete networkpolicy deny")
    machine.until(request)


def nothing_needs_attention():
    wait_for("a green status", lambda: GREEN.search(machine.run("skiff status", ok=False) or ""), 300, 2)


def a_crash_is_reported_and_pods_keep_running():
    before = machine.run("pidof sleep")
    machine.run("kill -SEGV $(cat /pid)")
    machine.until("test ! -e /proc/$(cat /pid)/exe")
    machine.run("grep -E '^stack:( [0-9a-fx]+){5}' /log")
    start_server()
    machine.until("skiff kubectl exec box -- true")
    expect("pidof sleep", before)


def arm_archive(path):
    """An OCI archive of 32-bit variants, each of which prints its name."""
    files = {}

    def blob(kind, content):
        data = content if isinstance(content, bytes) else json.dumps({"schemaVersion": 2, **content}).encode()
        files["blobs/" + images.digest(data).replace(":", "/")] = data
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": images.digest(data), "size": len(data)}

    rootfs, manifests = images.busybox_rootfs(fetch_busybox("armhf")), []
    for variant in "v5", "v7", "v6":
        config = blob("config.v1+json", images.image_config([rootfs], ["echo", variant]))
        manifest = blob("manifest.v1+json", {"config": config, "layers": [blob("layer.v1.tar", rootfs)]})
        manifests.append({**manifest, "platform": {"os": "linux", "architecture": "arm", "variant": variant}})
    index = blob("index.v1+json", {"manifests": manifests})
    index["annotations"] = {"io.containerd.image.name": "local/arm:1"}
    files["index.json"] = json.dumps({"schemaVersion": 2, "manifests": [index]}).encode()
    path.write_bytes(layer(*(entry(*file) for file in files.items())))


def the_newest_32_bit_variant_runs_confined():
    machine.run("skiff image import /arm.tar")
    container = {"image": "local/arm:1", "command": None}
    create(busybox_pod("arm", container=container, restartPolicy="Never", securityContext=CONFINED))
    machine.until("skiff kubectl get pod arm | grep Completed")
    expect("skiff kubectl logs arm", "v7")


def large_ids_files_and_times_are_kept():
    script = "echo end | busybox dd of=/dev/termination-log bs=1M seek=5120 2>/dev/null; id -u; id -G"
    ids = {"runAsUser": 65536, "runAsGroup": 70000, "supplementalGroups": [80000], **CONFINED}
    create(busybox_pod("wide", script, restartPolicy="Never", securityContext=ids, shareProcessNamespace=True))
    machine.until("skiff kubectl get pod wide | grep Completed")
    expect("skiff kubectl logs wide", "65536 70000 80000")
    status = json.loads(machine.run("skiff kubectl get pod wide -o json"))["status"]["containerStatuses"][0]
    assert status["state"]["terminated"]["message"].endswith("end\n"), status
    time = "2110-01-02T03:04:05.000006Z"
    create(manifest("Lease", "late", "coordination.k8s.io/v1", spec={"renewTime": time}))
    expect("skiff kubectl get lease late -o jsonpath={.spec.renewTime}", time)
    create(manifest("ResourceQuota", "large", spec={"hard": {"requests.storage": "5120Ti"}}))
    machine.run("skiff kubectl get resourcequota large -o yaml | grep 'storage: 5Pi'")


def it_joins_a_server_of_this_machine():
    """First as an agent. Then as a server, which reads the other architecture's Raft log."""
    cluster = clusters.Cluster(*clusters.NO_ELECTIONS, servers="a")
    api = cluster["a"].start_node("--cluster-init").api
    sh(f"ip link set guest master {clusters.BRIDGE} up")
    machine.run(
        f"""ip link del dummy0; modprobe virtio_net; ip link set eth0 up; ip addr add 10.77.0.9/24 dev eth0
        ip route add default via {clusters.BRIDGE_IP}"""
    )
    start_skiff("agent", *cluster.join_flags("--agent"))
    machine.until("skiff image import /box.tar")
    for name in "arm", "amd64":
        script = "busybox uname -m >/www/index.html; httpd -f -h /www"
        labels = {"kubernetes.io/arch": name}
        api.create(busybox_pod(name, script, metadata={"labels": labels}, nodeSelector=labels))
        api.create(manifest("Service", name, spec={"selector": labels, "ports": [{"port": 80}]}))
        api.wait_condition("pod", name, seconds=300)
    for client, service, answer in ("arm", "amd64", "x86_64"), ("amd64", "arm", "armv7l"):
        request = f"busybox timeout 5 wget -qO- {api.get('service', service)['spec']['clusterIP']} || true"
        wait_for(f"the Service {service}", lambda: answer in api.sh(client, request), 300, 2)
    print(machine.run("grep -E 'VmRSS|RssAnon' /proc/$(cat /pid)/status"), end="")
    uninstall_needs_no_init_system()
    start_skiff("server", "--node-name", "second", *clusters.NO_ELECTIONS, *clusters.NO_NODE, *cluster.join_flags())
    machine.until("skiff kubectl get service amd64")
    create(manifest("ConfigMap", "note", data={"from": "arm"}))
    assert api.get("configmap", "note")["data"] == {"from": "arm"}


def uninstall_needs_no_init_system():
    machine.run("kill $(cat /pid)")
    machine.until("test ! -e /proc/$(cat /pid)/exe")
    machine.run("skiff uninstall --yes")
    expect(
        "{ ps; ip link; cat /proc/mounts; ls /sys/fs/cgroup /var/lib; } | grep -E 'skif[f]|sleep[ ]9999' || true", ""
    )


def run(name):
    global machine
    steps = [the_host_check_passes, the_node_describes_the_machine, a_confined_pod_has_logs_and_exec]
    steps += [the_embedded_shim_is_used, limits_are_enforced_and_usage_is_reported]
    steps += [
        services_dns_ingress_and_policies_work,
        nothing_needs_attention,
        a_crash_is_reported_and_pods_keep_running,
    ]
    if name in ("arm64-4k", "armv7"):  # Debian's 32-bit programs are aligned for 4 KB pages
        steps.append(the_newest_32_bit_variant_runs_confined)
    steps += [large_ids_files_and_times_are_kept, uninstall_needs_no_init_system]
    if name == "armv7":
        sandbox.enter()
        steps.append(it_joins_a_server_of_this_machine)
    machine = Machine(GUESTS[name])
    sandbox.run_steps(*steps)


def main(prefix):
    for name in GUESTS:
        if name.startswith(prefix):
            print("==", name)
            run(name)
