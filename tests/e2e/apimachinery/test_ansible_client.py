"""Ansible's kubernetes.core collection (clients/ansible) creates, scales, patches, applies, reads and deletes."""
import os

import pytest

import languages
from common import run
from nodes import API_ONLY, Server


@pytest.mark.full
def test_the_playbook_succeeds(tmp_path):
    ansible = languages.ansible()
    server = Server(*API_ONLY).start()
    env = dict(
        os.environ,
        HOME=str(tmp_path),
        LC_ALL="C.UTF-8",
        K8S_AUTH_KUBECONFIG=str(server.kubeconfig),
        ANSIBLE_COLLECTIONS_PATH=str(ansible / "collections"),
        ANSIBLE_REMOTE_TMP=str(tmp_path / "ansible"),
    )
    run(ansible / "bin/ansible-playbook", languages.SOURCES / "ansible/playbook.yaml", env=env, timeout=500)
    assert not server.api.find("deployment", "web")
