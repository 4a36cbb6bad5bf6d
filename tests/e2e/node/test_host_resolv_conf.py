"""The search domains that pods inherit from the host's resolv.conf."""
import subprocess

import harness
from image_lab import ImageLab

harness.fetch_kubectl()
harness.enter_namespace()
testbed = ImageLab()
RESOLV_CONF = testbed.data / "resolv.conf"


def start():
    RESOLV_CONF.write_text("nameserver 192.0.2.53\n")
    subprocess.run(["mount", "--bind", RESOLV_CONF, "/etc/resolv.conf"], check=True)  # in the test's mount namespace
    testbed.start()
    harness.wait_for(
        "the default ServiceAccount", lambda: testbed.kubectl("get", "sa", "default", ok=False).returncode == 0
    )


def root_domain_is_dropped():
    image, script = testbed.load(), "busybox grep search /etc/resolv.conf"
    for search, inherited in ((".", ""), ("a.test. . a.test b.test", " a.test b.test")):
        RESOLV_CONF.write_text(f"nameserver 192.0.2.53\nsearch {search}\n")
        testbed.expect("search default.svc.cluster.local svc.cluster.local cluster.local" + inherited, image, script)
        testbed.expect(inherited and "search" + inherited, image, script, spec={"dnsPolicy": "Default"})


raise SystemExit(harness.run_steps("host_resolv_conf", [start, root_domain_is_dropped], testbed))
