"""Large objects, which a server moves to its page file while nobody reads them."""
import base64
import os

from common import metric_value, wait_for
from manifests import manifest

BYTES = 600_000


def create_large_secret(api, name):
    """Returns its data."""
    data = {"release": base64.b64encode(os.urandom(BYTES)).decode()}
    api.create(manifest("Secret", name, data=data))
    return data


def wait_until_paged_out(api, secrets=1):
    def paged_out():
        return metric_value(api.text("/metrics"), "skiff_store_paged_out_bytes") >= secrets * BYTES * 4 / 3

    wait_for("the large Secrets to leave memory", paged_out, 120, 1)
