"""./dev bench saves: the time from `skiff up` until cert-manager's webhook answers through the API server, when
cert-manager is installed with Helm, and when the cluster starts from a named save that has it. Both have the images'
layers in the cache, and loading the images is not timed.

It needs a checkout of cert-manager, with its programs in bin:

    for name in controller cainjector webhook; do CGO_ENABLED=0 go build -C cmd/$name -o ../../bin/$name; done"""
import argparse
import os
import pathlib
import shutil
import statistics
import time

import images
import sandbox
import tools
from common import wait_for
from local_clusters import LocalUser
from manifests import manifest

CHART = "deploy/charts/cert-manager"
VERSION = "v0.0.0"  # of the chart in a checkout, and so the images' tag
ISSUERS = "/apis/cert-manager.io/v1/namespaces/default/issuers?dryRun=All"
# The chart lets the kubelet probe the webhook for the first time after five seconds. The webhook itself needs a little
# over one second for its certificate, so with a period of one second it would be found ready only after two.
PROBES = {
    "The chart's defaults": [],
    "A readiness probe without delay": [
        "webhook.readinessProbe.initialDelaySeconds=0",
        "webhook.readinessProbe.periodSeconds=2",
    ],
}


def make_images(user, checkout):
    """Returns the archives of the programs, under the names that the chart uses."""
    archives = []
    for program in sorted((checkout / "bin").iterdir()):
        layer = images.layer(images.entry(program.name, program.read_bytes(), mode=0o755))
        archives.append(user.home / f"{program.name}.tar")
        name = f"quay.io/jetstack/cert-manager-{program.name}:{VERSION}"
        images.docker_archive(archives[-1], name, [], [f"/{program.name}"], [layer], User="1000")
    return archives


def copy_chart(user, checkout):
    chart = pathlib.Path(shutil.copytree(checkout / CHART, user.home / "chart"))
    if (chart / "Chart.template.yaml").exists():
        (chart / "Chart.template.yaml").replace(chart / "Chart.yaml")
    return chart


def wait_for_webhook(user, cluster):
    """Only the webhook refuses an Issuer without a type."""
    api, issuer = user.api(cluster), manifest("Issuer", "empty", "cert-manager.io/v1", spec={})
    wait_for("the webhook", lambda: "denied the request" in api.request("POST", ISSUERS, issuer).text, 300, 0.02)


def install(user, chart, archives, values):
    start = time.monotonic()
    user.skiff("up seed")
    starting = time.monotonic() - start
    for archive in archives:
        user.skiff("image import", archive)
    start = time.monotonic()
    values = ",".join(["crds.enabled=true", "startupapicheck.enabled=false", *values])
    user.run(
        tools.helm(), "install", "cert-manager", chart, "-n", "cert-manager", "--create-namespace", "--set", values
    )
    wait_for_webhook(user, "seed")
    seconds = starting + time.monotonic() - start
    user.skiff("save seed --as cert-manager --keep")
    user.skiff("down seed")
    return seconds


def start_from_save(user):
    start = time.monotonic()
    user.skiff("up copy --from cert-manager --wait 0")
    wait_for_webhook(user, "copy")
    seconds = time.monotonic() - start
    user.skiff("down copy")
    return seconds


def measure(options):
    user = LocalUser(os.geteuid())
    chart, archives = copy_chart(user, options.checkout), make_images(user, options.checkout)
    install(user, chart, archives, options.set)  # fills the image cache
    print("| cert-manager | Install, s | From a save, s | Ratio |\n| --- | --- | --- | --- |")
    for title, values in PROBES.items():
        runs = [
            (install(user, chart, archives, values + options.set), start_from_save(user)) for _ in range(options.runs)
        ]
        installed, saved = map(statistics.median, zip(*runs))
        print(f"| {title} | {installed:.2f} | {saved:.2f} | {installed / saved:.1f} |", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=lambda path: pathlib.Path(path).resolve(), help="of cert-manager")
    parser.add_argument("--runs", type=int, default=5, help="the table has their medians (default 5)")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a value for the chart")
    arguments = parser.parse_args()
    tools.helm()
    sandbox.enter()
    with sandbox.script():
        measure(arguments)
