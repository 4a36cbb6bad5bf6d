"""The node of a rootless `skiff up`, for tests that also run against a Server."""
from local_clusters import LocalUser
from manifests import BUSYBOX
from nodes import Server


class RootlessNode:
    UID, FIRST_SUBORDINATE = 54321, 700000
    load, run_script = Server.load, Server.run_script

    def __init__(self):
        self.user = LocalUser(self.UID, self.FIRST_SUBORDINATE)
        self.files, self.kubeconfig = self.user.home, self.user.config
        self.kubeconfig.unlink()
        self.skiff("up", "--share-home", "rw")
        self.api = self.user.api()
        self.api.wait("serviceaccount", "default")
        self.load(name=BUSYBOX)

    def skiff(self, *args, **options):
        return self.user.skiff(*args, **options)

    def id_in_container(self, on_host):
        if on_host == self.UID:
            return 0
        return on_host - self.FIRST_SUBORDINATE + 1 if on_host >= self.FIRST_SUBORDINATE else None
