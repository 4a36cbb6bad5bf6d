"""The rule of the host matrix: where curl on the host reaches the registry, an image with whiteouts, an opaque
directory and a second user runs, with root and without. Otherwise `skiff check` names the cause, and `skiff up` does
nothing."""
import gzip
import re

import images
from images import directory, entry, hard_link, layer
from local_clusters import LocalUser
from manifests import busybox_pod
from pods import container_status

REPOSITORY, TAG, SECOND_USER = "matrix", "1", 1234
# The container runs SCRIPT as SECOND_USER, and prints EXPECTED.
SCRIPT = "id -u; ls -A /srv /srv/opaque; ls -dn /srv/own | { read mode _ user _; echo $mode $user; }; cat /srv/twin; "
SCRIPT += "echo written >/srv/own/new; cat /srv/own/new"
EXPECTED = f"{SECOND_USER} /srv: kept opaque own twin /srv/opaque: new drwx------ {SECOND_USER} kept written"


def image_layers(has_link=True):
    """The last one also links to a file of the second, and writes to one of its directories without declaring that."""
    return [
        images.busybox_rootfs(),
        layer(
            *map(directory, ["srv", "srv/opaque", "srv/gone-directory"]),
            directory("srv/own", 0o700, SECOND_USER),
            *(entry(f"srv/{name}", b"kept\n") for name in ["kept", "gone", "gone-directory/file", "opaque/old"]),
        ),
        layer(
            *map(entry, ["srv/.wh.gone", "srv/.wh.gone-directory", "srv/opaque/.wh..wh..opq", "srv/opaque/new"]),
            entry("srv/own/file", uid=SECOND_USER),
            hard_link("srv/twin", "srv/kept") if has_link else entry("srv/twin", b"kept\n"),
        ),
    ]


def write_archive(path, name=f"{REPOSITORY}:{TAG}"):
    """For hosts without a registry, and for container engines."""
    images.docker_archive(path, name, ["sh", "-c", SCRIPT], layers=image_layers(), User=str(SECOND_USER))


def publish(registry, has_link=True):
    """Pushes the image to an images.Registry, as REPOSITORY:TAG. Docker refuses the link to another layer."""
    layers = image_layers(has_link)
    config = images.image_config(layers, ["sh", "-c", SCRIPT], User=str(SECOND_USER))
    registry.push_image(REPOSITORY, TAG, config, [gzip.compress(one, 1, mtime=0) for one in layers], True)


def new_user(who):
    """`who` is "root" or "rootless"."""
    return LocalUser() if who == "root" else LocalUser(4321, subuid=300000)


def assert_image_runs(api, image, name="matrix"):
    def outcome(pod):
        state = container_status(pod)["state"]
        return state.get("terminated") or state["waiting"].get("message")

    api.wait("serviceaccount", "default")
    api.create(busybox_pod(name, SCRIPT, {"image": image, "imagePullPolicy": "IfNotPresent"}, restartPolicy="Never"))
    ended = outcome(api.wait("pod", name, outcome))
    assert isinstance(ended, dict), ended
    assert " ".join(api.logs(name).split()) == EXPECTED, ended


def assert_rule(user, registry_url, cause=None):
    """Checks the rule for a LocalUser, and returns the output of `skiff check`. The registry needs publish().

    `cause` is a regular expression for the reason why nothing can work on this host."""
    user.run("curl", "--fail", "--silent", "--show-error", f"{registry_url}/v2/")
    report = user.skiff("check", ok=cause is None).stdout
    if cause:
        assert re.search(f"^MISS .*{cause}", report, re.M), report
        assert re.search(cause, user.refused("up"))
        assert not user.listed() and not list(user.clusters.glob("*"))
        return report
    user.skiff("up")
    assert_image_runs(user.api(), f"{registry_url.partition('://')[2]}/{REPOSITORY}:{TAG}")
    return report
