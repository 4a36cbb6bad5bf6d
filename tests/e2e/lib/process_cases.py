"""How a runtime starts processes and connects their streams. The cases hold for the built-in runtime and for containerd."""
import subprocess

import pytest

import tools
from common import TIMEOUT
from manifests import BUSYBOX, busybox_pod, manifest
from pods import container_status, mounted, start_pods, wait_container, wait_log, wait_logged, wait_output

BROKEN = r"echo -ne '\177ELF' > /v/binary; echo '#!/missing' > /v/script; busybox chmod 744 /v/*"


def kubectl(server, api, *args):
    command = [tools.kubectl(), "--kubeconfig", server.kubeconfig, "-n", api.namespace, *args]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def with_broken_programs(name, **fields):
    """A pod that has the files of BROKEN."""
    mounts = {"volumeMounts": [mounted()]}
    init = {"name": "init", "image": BUSYBOX, "command": ["sh", "-c", BROKEN], **mounts}
    spec = {"restartPolicy": "Never", "initContainers": [init], "volumes": [{"name": "v", "emptyDir": {}}]}
    return busybox_pod(name, container={**mounts, **fields}, **spec)


def ended(api, pod):
    return wait_container(api, pod, lambda status: status["state"]["terminated"])["state"]["terminated"]


class ProcessCases:
    def test_exec_lasts_until_its_background_process_closes_the_output(self, api):
        start_pods(api, busybox_pod("pod"))
        assert api.sh("pod", "(sleep 0.5; echo late) & sleep 1000 >/dev/null 2>&1 & echo early") == "early\nlate\n"

    def test_hook_lasts_until_its_background_process_closes_the_output(self, api):
        hook = {"exec": {"command": ["sh", "-c", "(sleep 0.5; echo late; echo done > /tmp/hook) &"]}}
        start_pods(api, busybox_pod("pod", container={"lifecycle": {"postStart": hook}}))
        assert api.sh("pod", "cat /tmp/hook") == "done\n"

    def test_command_can_write_after_its_client_is_gone(self, server, api):
        start_pods(api, busybox_pod("pod"))
        script = "echo started; cat; for i in 1 2 3 4 5; do sleep 0.1; echo $i; done; echo done > /tmp/end"
        with kubectl(server, api, "exec", "-i", "pod", "--", "sh", "-c", script) as client:
            client.stdout.readline()
            client.kill()
        wait_output(api, "pod", "cat /tmp/end", "done\n")

    def test_attached_client_that_reads_late_gets_everything(self, server, api):
        """The output is larger than all buffers on the way, and ends with the container."""
        size = 24_000_000
        script = f"read go; echo started; read go; busybox head -c {size} /dev/zero"
        start_pods(api, busybox_pod("pod", script, {"stdin": True, "stdinOnce": True}, restartPolicy="Never"))
        with kubectl(server, api, "attach", "-qi", "pod") as client:
            client.stdin.write(b"\n\n")
            client.stdin.close()
            assert client.stdout.read(8) == b"started\n"
            api.exec("pod", "sleep", "1", ok=False)
            assert (len(client.stdout.read()), client.wait(TIMEOUT)) == (size, 0)

    def test_container_goes_on_when_a_stalled_client_is_gone(self, server, api):
        script = "read go; busybox head -c 24000000 /dev/zero; echo done > /tmp/end; sleep 1000"
        start_pods(api, busybox_pod("pod", script, {"stdin": True}))
        with kubectl(server, api, "attach", "-qi", "pod") as client:
            client.stdin.write(b"\n")
            client.stdin.flush()
            client.stdout.read(1)
            api.exec("pod", "sleep", "0.5")
            client.kill()
        wait_output(api, "pod", "cat /tmp/end", "done\n")

    def test_log_has_no_carriage_returns_of_a_terminal(self, api):
        start_pods(api, busybox_pod("pod", "echo one; echo two; sleep 1000", {"tty": True}))
        wait_log(api, "pod", "one\ntwo\n")

    def test_exec_with_a_terminal_is_an_xterm(self, server, api):
        start_pods(api, busybox_pod("pod", container={"env": [{"name": "TERM", "value": "dumb"}]}))
        path = api.path("pod", "pod", subresource="exec", command=["sh", "-c", "echo $TERM"], stdout=True, tty=True)
        assert api.stream(path)[1] == b"xterm\r\n"
        assert api.sh("pod", "echo $TERM") == "dumb\n"

    @pytest.mark.parametrize("name, cause", [("binary", "exec format error"), ("script", "no such file or directory")])
    def test_program_that_the_kernel_refuses_fails_with_a_log(self, api, name, cause):
        api.create(with_broken_programs("pod", command=[f"/v/{name}"]))
        state = ended(api, "pod")
        assert (state["reason"], state["exitCode"]) == ("Error", self.REFUSED)
        wait_logged(api, "pod", f"exec /v/{name}: {cause}\n")

    def test_probe_that_the_kernel_refuses_fails(self, api):
        api.create(
            with_broken_programs("pod", readinessProbe={"exec": {"command": ["/v/binary"]}, "timeoutSeconds": 30})
        )
        api.wait_event("pod", text="Readiness probe failed: exec /v/binary: exec format error")

    @pytest.mark.parametrize(
        "fields, message",
        [
            ({"workingDir": "tmp"}, "must be an absolute path"),
            ({"command": ["sh"], "env": [{"name": "PATH", "value": "bin"}]}, "relative to current directory"),
            (
                {"command": ["/v/script"], "securityContext": {"runAsUser": 7, "capabilities": {"drop": ["ALL"]}}},
                "permission denied",
            ),
        ],
        ids=["relative-directory", "relative-path", "other-user"],
    )
    def test_start_fails(self, api, fields, message):
        api.create(with_broken_programs("pod", **fields))
        state = ended(api, "pod")
        assert (state["reason"], state["exitCode"], state["startedAt"]) == ("StartError", 128, "1970-01-01T00:00:00Z")
        assert message in state["message"]

    def test_exec_does_not_create_the_working_directory_again(self, api):
        start_pods(api, busybox_pod("pod", container={"workingDir": "/work"}))
        api.sh("pod", "busybox rmdir /work")
        assert "no such file or directory" in api.exec("pod", "true", ok=False).stderr.lower()

    def test_home_is_that_of_the_passwd_file_in_the_container(self, api):
        passwd = manifest("ConfigMap", "users", data={"passwd": "app:x:7:7::/home/app:/bin/sh\n"})
        fields = {"securityContext": {"runAsUser": 7}, "volumeMounts": [mounted("/etc/passwd", subPath="passwd")]}
        volumes = [{"name": "v", "configMap": {"name": "users"}}]
        api.create(passwd)
        start_pods(
            api, busybox_pod("mounted", "echo $HOME; sleep 1000", fields, volumes=volumes), busybox_pod("edited")
        )
        wait_log(api, "mounted", "/home/app\n")
        assert api.sh("edited", "echo $HOME; echo root:x:0:0::/new:/bin/sh > /etc/passwd") == "/\n"
        assert api.sh("edited", "echo $HOME") == "/new\n"

    def test_unknown_capabilities_are_ignored(self, api):
        capabilities = {"add": ["CAP_SYS_ADMIN", "FLY", "chown"], "drop": ["ALL", "SWIM"]}
        pod = start_pods(api, busybox_pod("pod", container={"securityContext": {"capabilities": capabilities}}))
        assert container_status(pod)["restartCount"] == 0
        assert "CapEff:\t0000000000000001\n" in api.sh("pod", "cat /proc/self/status")
