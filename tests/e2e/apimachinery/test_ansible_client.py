"""Ansible's kubernetes.core collection (clients/ansible) creates, scales, patches, applies, reads and deletes."""
import os
import subprocess
import sys

import harness
import languages
from rest import RestCluster

try:
    ANSIBLE = languages.ansible()
except languages.Missing as why:
    harness.skip(why)
harness.fetch_kubectl()
harness.enter_namespace()

cluster = RestCluster()


def playbook():
    cluster.start()
    env = dict(
        os.environ,
        HOME=str(cluster.data),
        TMPDIR=str(cluster.data),  # the modules cache discovery there
        LC_ALL="C.UTF-8",
        K8S_AUTH_KUBECONFIG=str(cluster.kubeconfig),
        ANSIBLE_COLLECTIONS_PATH=str(ANSIBLE / "collections"),
        ANSIBLE_REMOTE_TMP=str(cluster.data / "ansible"),
    )
    command = [ANSIBLE / "bin/ansible-playbook", languages.SOURCES / "ansible/playbook.yaml"]
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=500)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-1000:]
    cluster.expect(404, "GET", "/apis/apps/v1/namespaces/default/deployments/web")


sys.exit(harness.run_steps("Ansible", [playbook], cluster))
