"""Seeded sweeps of faults. A start repairs whatever loses nothing, no loss is silent, and the application serves
after each boot.

--faults N and --boots N set the numbers of rounds, and --damage-seed N chooses others. With --old-binary FILE, a tenth
of the boots roll back to that release, and the next one upgrades again."""
import collections
import concurrent.futures
import os
import random
import shutil
import signal
import time

import pytest

import disk_faults
from clusters import FEW_ELECTIONS, MAPS, Cluster, curl, http_status
from common import SKIFF, run, wait_for
from loop_disks import mount_copy, mount_new, shut_down
from manifests import BUSYBOX, deployment, manifest
from node_state import reset_as_by_reboot
from nodes import API_ONLY, Server
from pods import claim
from workload import Workload

pytestmark = [pytest.mark.isolated, pytest.mark.time_limit(3600)]

ROUNDS_PER_CLUSTER = 25
BOOT = "--- boot\n"  # in a server's log
OLD_CONFLICT = "failed to create bootstrap objects"  # ends 0.2.0 if other servers update the default roles too
DATASTORE = "state.db*", "raft/*"
OTHER_FILES = "snapshots/*", "pki/*", "pki/.copies/*", "copies/*", "*.json"
NODE_FILES = "images/layers/*/bin/*", "images/blobs/*/*", "images/checksums/*", "images/index.json*"


def cases(total, kinds):
    """Splits the rounds among clusters of each kind in turn."""
    size = min(ROUNDS_PER_CLUSTER, -(-total // len(kinds)))
    for i, done in enumerate(range(0, total, size)):
        yield pytest.param(kinds[i % len(kinds)], min(size, total - done), id=f"{kinds[i % len(kinds)]}-{i}")


def pytest_generate_tests(metafunc):
    options, full = metafunc.config.option, pytest.mark.full
    if "faults" in metafunc.fixturenames:
        kinds = ["single-stopped", "single-killed", "member-stopped", "member-killed"]
        sample = [pytest.param(kind, 6, id=kind, marks=[] if kind == "single-killed" else full) for kind in kinds]
        name, total = "faults", options.faults
    else:
        kinds, sample = ["a", "abc"], [pytest.param("a", 2, id="one"), pytest.param("abc", 3, id="three", marks=full)]
        name, total = "boots", options.boots
    is_sweep = options.faults or options.boots
    metafunc.parametrize(["kind", name], list(cases(total, kinds)) if total else [] if is_sweep else sample)


@pytest.fixture
def rng(request):
    return random.Random(f"{request.config.option.damage_seed} {request.node.name}")


def files_of(server, *patterns):
    paths = {path for pattern in patterns for path in server.data.glob(pattern)}
    return sorted(path for path in paths if path.is_file() and not path.is_symlink() and path.stat().st_size)


def inject(server, fault, rng, other_files):
    """Three times in four, hits the datastore, and there mostly the large files."""
    if rng.randrange(4):
        paths = files_of(server, *DATASTORE)
        (path,) = rng.choices(paths, [1 if "mark" in path.name else 5 for path in paths])
    else:
        path = rng.choice(files_of(server, *other_files))
    return f"{fault.__name__} in {path.relative_to(server.data)} of {server.name} at {fault(path, rng)}"


def comes_up(server):
    """Returns whether a server that has begun gets ready, rather than exit or ask for a salvage."""

    def outcome():
        log = server.log().rpartition(BOOT)[2]
        return "ready" if "skiff is ready" in log else "skiff snapshot salvage" in log or not server.running

    if wait_for(f"the start of {server}", outcome, 120, pause=0.02) != "ready":
        server.check_no_crash()
        return False
    server.wait_until_ready()
    return True


def boot(server):
    with open(server.log_file, "a") as log:
        log.write(BOOT)
    return server.begin()


def starts_despite_conflicts(server):
    """Restarts the server after a conflict, as its service manager does. Returns whether it has started."""
    log = server.log().rpartition(BOOT)[2]
    if OLD_CONFLICT in log and not server.running:
        boot(server)
    return "skiff is ready" in log


def salvage_by_hand(server, workload):
    """Returns the objects that have lost a write. The command must have named them, or said that it cannot."""
    if server.running:
        server.kill()
    output = server.skiff("snapshot", "salvage").stdout
    assert comes_up(boot(server)), "the server does not start after a salvage"
    lost = workload.differences(workload.read(server.api))
    is_unknown = "may be missing" in output or '": lost' in output
    assert is_unknown or output.count(": lost") + output.count(": an earlier copy") >= len(lost), (lost, output)
    return lost


def take_snapshot(server):
    server.api.expect(200, "POST", "/skiff/v1/snapshots")


def test_single_faults_of_a_stopped_server(kind, faults, rng, tmp_path):
    server = Server(*API_ONLY, *(["--cluster-init"] if kind.startswith("member") else []), name="a").start()
    workload = Workload(rng)
    workload.write(server.api, rng.choice([60, 500]))  # with more, it has a history
    take_snapshot(server)
    workload.write(server.api, rng.choice([3, 30]))
    server.stop() if kind.endswith("stopped") else server.kill()
    run("cp", "-a", server.data, tmp_path / "intact")
    outcomes = collections.defaultdict(list)
    for _ in range(faults):
        shutil.rmtree(server.data)
        run("cp", "-a", tmp_path / "intact", server.data)
        fault = inject(server, rng.choice(disk_faults.FAULTS), rng, OTHER_FILES)
        print(fault)
        if comes_up(boot(server)):
            assert not workload.differences(workload.read(server.api)), "a silent loss after " + fault
            outcomes["started"].append(fault)
        else:
            outcomes["lost data" if salvage_by_hand(server, workload) else "needless"].append(fault)
        server.kill()
    print({outcome: len(found) for outcome, found in outcomes.items()})
    assert not outcomes["needless"], "these needed a person, although nothing was lost"


def deploy_application(cluster):
    """A web server whose page is in a volume. Returns its URL and the page."""
    for server in cluster:
        server.load(name=BUSYBOX, command=["sh"])
    api, page = cluster["a"].api, "the application's data"
    container = {"command": ["httpd", "-f", "-h", "/v"], "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
    api.wait("serviceaccount", "default")
    api.create(claim("data"), deployment("web", BUSYBOX, container=container, volumes=volumes))
    api.create(manifest("Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]}))
    api.wait_rollout("deployment", "web")
    (directory,) = (path for server in cluster for path in server.data.glob("storage/pvc-*"))
    (directory / "index.html").write_text(page)
    run("sync", "-f", directory)
    return f"http://{api.get('service', 'web')['spec']['clusterIP']}/", page


def cut_power(servers, rng):
    """Of what was not synced, a random half of the datastore's sectors reach the disk."""
    for server in servers:
        server.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, server.process.pid, os.WSTOPPED)
    for server in servers:
        cached = {path: (path.stat().st_ino, path.read_bytes()) for path in files_of(server, *DATASTORE)}
        shut_down(server.data.parent)
        server.kill()
        reset_as_by_reboot(server.state)
        mount_copy(server.data.parent)
        for path, (inode, content) in cached.items():
            if path.exists() and path.stat().st_ino == inode:
                disk_faults.tear(path, content, rng)
        run("sync", "-f", server.data)


def test_boots_after_power_cuts_and_bit_rot(kind, boots, rng, tmp_path, pytestconfig):
    cluster = Cluster(*(FEW_ELECTIONS if len(kind) > 1 else []), servers=kind)
    for server in cluster:
        (tmp_path / server.name).mkdir()
        mount_new(tmp_path / server.name)
        server.data = tmp_path / server.name / "skiff"
    first, old_binary = cluster["a"], pytestconfig.option.old_binary
    url, page = deploy_application(cluster.start().wait_for_nodes())
    workload, salvages = Workload(rng), 0
    workload.write(first.api, 40)
    for number in range(boots):
        if len(kind) == 1 and number % 5 == 0:
            take_snapshot(first)
        # The writer's draws depend on the moment of the cut.
        workload.rng = random.Random(rng.random())
        servers = cluster.servers if rng.randrange(2) else [rng.choice(cluster.servers)]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            writing = pool.submit(workload.write, servers[0].api, 500)
            time.sleep(rng.uniform(0.01, 0.2))
            cut_power(servers, random.Random(rng.random()))
            writing.result()
        rolls_back, rots, damage_rng = (
            rng.randrange(10) == 0 and old_binary,
            rng.randrange(2),
            random.Random(rng.random()),
        )
        print(f"boot {number} of {[server.name for server in servers]}", "with the old binary" if rolls_back else "")
        if rots and not rolls_back:
            print(inject(damage_rng.choice(servers), disk_faults.flip_bit, damage_rng, OTHER_FILES + NODE_FILES))
        for server in servers:
            server.binary = old_binary if rolls_back else SKIFF
            boot(server)
        if rolls_back and len(servers) > 1:
            wait_for("the old release", lambda: all([starts_despite_conflicts(server) for server in servers]), 120)
        if not all([comes_up(server) for server in servers]):
            assert len(kind) == 1, "a server with intact peers needs a person"
            wait_for("the application without the API", lambda: curl(first.network, url, seconds=1) == page, 120)
            assert salvage_by_hand(first, workload), "it needed a person, although nothing was lost"
            salvages += 1
        else:
            for server in cluster:
                wait_for(f"a read at {server}", lambda: http_status(server, MAPS) == 200, 120)
                assert not workload.differences(workload.read(server.api)), f"a silent loss at {server}"
        workload.continue_from(workload.read(first.api))
        wait_for("the application", lambda: curl(first.network, url, seconds=1) == page, 120)
    print(f"{boots} boots, {salvages} of which lost data and needed a salvage")
