"""Three servers on Debian's etcd answer as one."""
import consistency


class TestEtcd(consistency.Checks):
    datastore = "etcd"
