"""Three servers with Raft answer as one."""
import consistency


class TestRaft(consistency.Checks):
    datastore = "raft"
