"""Every command that kubectl has, of the oldest release in common use and of the newest, against a running cluster. A
command that its --help lists and this test does not run is a failure."""
import base64
import http.client
import os
import re
import select
import shlex
import shutil
import subprocess
import sys

import harness
from harness import Cluster, check, wait_for

RELEASES = ("1.30", "1.36")
# Commands that do not contact the API server.
LOCAL = {"completion", "plugin", "kuberc"}
FILES = {
    "editor": "#!/bin/sh\nsed -i -E 's/^(  a:).*/\\1 \"3\"/' $1\n",
    "map.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: map}\ndata: {a: '1'}\n",
    "more.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: map}\ndata: {a: '2'}\n",
    "roles.yaml": "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: reader}\n"
    "rules: [{apiGroups: [''], resources: [pods, pods/log], verbs: [get]}]\n",
    "kustomization.yaml": "namePrefix: k-\nresources: [map.yaml]\n",
    "box.yaml": "apiVersion: v1\nkind: Pod\nmetadata: {name: box, labels: {app: box}}\nspec: {terminationGracePeriodSeconds: 0, containers: [{"
    "name: box, image: 'local/busybox:1', stdin: true, command: [sh, -c, 'while sleep 1; do echo tick; done']}]}\n",
}

# COMMAND => what it prints, as a regular expression. $NODE is the node, $DIR holds the files.
COMMANDS = r"""
version => Server Version: v1\.36
cluster-info => Kubernetes control plane.* is running at
api-versions => apps/v1\n
api-resources --verbs=list -o name => deployments\.apps
config view => server: https
create deployment web --image=local/busybox:1 -- sh -c 'sleep 1000' => deployment.apps/web created
create clusterrole cr --verb=get --resource=pods -n default --dry-run=server => created
create clusterrolebinding crb --clusterrole=view --user=eve --dry-run=server => created
create configmap made --from-file=$DIR/map.yaml => configmap/made created
create cronjob cj --image=local/busybox:1 --schedule='@yearly' -- true => cronjob.batch/cj created
create job one --from=cronjob/cj => job.batch/one created
create ingress in --rule=a.example.com/*=web:80 => ingress.networking.k8s.io/in created
create namespace dry --dry-run=server => created
create poddisruptionbudget pdb --selector=app=none --min-available=1 => created
create priorityclass pc --value=5 --dry-run=server => created
create quota q --hard=configmaps=50 => created
create role r --verb=list --resource=pods => created
create rolebinding rb --role=r --user=eve => created
create secret tls t --cert=$DIR/tls.crt --key=$DIR/tls.key => secret/t created
create service externalname ext --external-name=example.com => created
create serviceaccount robot => created
create token robot --duration=1h => ^ey
wait --for=condition=Complete job/one --timeout=60s => condition met
rollout status deployment/web --timeout=60s => successfully rolled out
expose deployment web --port=80 --type=NodePort => service/web exposed
run probe --image=local/busybox:1 --restart=Never -i --rm --quiet -- cat => ^said by hand\n$
apply -f $DIR/box.yaml => pod/box created
wait --for=condition=Ready pod/box --timeout=60s => condition met
get pods,services,deployments -o wide => pod/box +1/1 +Running
get pods --watch --output-watch-events --request-timeout=3s => ADDED +box
describe pod box => Image: +local/busybox:1
describe deployment web => NewReplicaSet: +web-
describe service web => Endpoints: +\d+
describe ingress in => web:80
describe node $NODE => Allocated resources
describe quota q => configmaps +\d+ +50
explain deployment.spec.strategy --recursive => rollingUpdate
wait --for=jsonpath={.status.phase}=Running pod/box => condition met
logs box --tail=5 --timestamps => tick
logs -l app=box --prefix => \[pod/box/box\] tick
exec box -- sh -c 'echo $HOSTNAME' => ^box
cp $DIR/map.yaml box:/tmp/copied => ^$
cp box:/tmp/copied $DIR/back => 
debug box --image=local/busybox:1 -c tool --target=box --attach=false -- sleep 1000 => ^Targeting container "box"
debug node/$NODE --image=local/busybox:1 --attach=false --profile=general -- true => Creating debugging pod
events --for=pod/box => Started
top node => $NODE +\d+m
top pod box --containers => box +box +\d+m
apply -f $DIR/map.yaml => configmap/map created
diff -f $DIR/more.yaml => \+ +a: "2"
apply -f $DIR/more.yaml --server-side --force-conflicts => configmap/map serverside-applied
apply -f $DIR/map.yaml => configured
apply view-last-applied configmap map => a: "1"
apply set-last-applied -f $DIR/more.yaml => configured
apply edit-last-applied configmap map => (edited|configured)
edit configmap map => configmap/map edited
get configmap map -o go-template={{.data.a}} => ^3
patch configmap map --type=merge -p '{"data":{"b":"9"}}' => patched
replace -f $DIR/map.yaml => configmap/map replaced
replace --force -f $DIR/map.yaml => configmap/map replaced
kustomize $DIR => name: k-map
apply -k $DIR => configmap/k-map created
delete -k $DIR => deleted
label pod box colour=red => labeled
annotate pod box note=well => annotated
set env deployment/web A=B => env updated
set image deployment/web busybox=local/busybox:1 => ^$
set resources deployment web --requests=cpu=1m => resource requirements updated
set selector service web app=web --dry-run=server => selector updated
set serviceaccount deployment web robot => serviceaccount updated
set subject rolebinding rb --group=crew => subjects updated
rollout pause deployment/web => paused
rollout resume deployment/web => resumed
rollout restart deployment/web => restarted
rollout status deployment/web --timeout=60s => successfully rolled out
rollout history deployment/web => REVISION
rollout undo deployment/web => rolled back
scale deployment/web --replicas=2 => scaled
autoscale deployment web --min=1 --max=3 --cpu-percent=80 => autoscaled
auth can-i create pods => yes
auth can-i --list --as=eve => pods
auth whoami => Username
auth reconcile -f $DIR/roles.yaml => reconciled
certificate approve csr-$RELEASE => approved
certificate deny csr2-$RELEASE => denied
taint node $NODE a=b:PreferNoSchedule => tainted
taint node $NODE a- => untainted
cordon $NODE => cordoned
drain $NODE --pod-selector=app=box --force --ignore-daemonsets --delete-emptydir-data => pod/box evicted
uncordon $NODE => uncordoned
cluster-info dump --output-directory=$DIR/dump => dumped to
delete deployment,pod,configmap --all --wait=false => deployment.apps "web" deleted
"""


class Kubectl:
    def __init__(self, cluster, release):
        self.cluster = cluster
        self.release = release
        self.binary = str(harness.tools_dir(release) / "kubectl")
        self.namespace = "with-" + release.replace(".", "-")
        self.dir = cluster.data / self.namespace
        self.env = dict(
            os.environ, KUBECONFIG=str(cluster.kubeconfig), KUBE_EDITOR=str(self.dir / "editor"), TERM="dumb"
        )
        self.used = set()

    def parse(self, line):
        for name, value in (("$NODE", self.node), ("$DIR", str(self.dir)), ("$RELEASE", self.release)):
            line = line.replace(name, value)
        return shlex.split(line)

    def command(self, args):
        self.used |= {args[0], " ".join(args[:2])}
        at = args.index("--") if "--" in args else len(args)
        return [self.binary, *args[:at], "-n", self.namespace, *args[at:]]

    def run(self, args):
        done = subprocess.run(
            self.command(args), capture_output=True, text=True, env=self.env, timeout=120, input="said by hand\n"
        )
        return done.returncode, done.stdout + done.stderr

    def prepare(self):
        self.node = self.cluster.json("get", "nodes")["items"][0]["metadata"]["name"]
        self.cluster.kubectl("create", "namespace", self.namespace)
        self.dir.mkdir()
        for name, text in FILES.items():
            (self.dir / name).write_text(text)
        (self.dir / "editor").chmod(0o755)
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "rsa:2048",
                "-nodes",
                "-keyout",
                self.dir / "tls.key",
                "-out",
                self.dir / "tls.crt",
                "-subj",
                "/CN=a.example.com",
            ],
            check=True,
            capture_output=True,
        )
        request = subprocess.run(
            ["openssl", "req", "-new", "-key", self.dir / "tls.key", "-subj", "/CN=eve"],
            check=True,
            capture_output=True,
        ).stdout
        for name in ("csr-", "csr2-"):
            self.cluster.kubectl(
                "apply",
                "-f",
                "-",
                stdin=f"""apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {{name: {name}{self.release}}}
spec: {{signerName: kubernetes.io/kube-apiserver-client, usages: [client auth], request: {base64.b64encode(request).decode()}}}""",
            )

    def commands(self):
        self.prepare()
        wrong = []
        for line in COMMANDS.strip().splitlines():
            command, wanted = line.split(" => ")
            if command.startswith("top "):  # usage is measured on demand
                wait_for("usage", lambda command=command: self.run(self.parse(command))[0] == 0, 60, 1)
            if command.startswith(("logs box", "events ")):  # both are written asynchronously
                wait_for(command, lambda: re.search(wanted, self.run(self.parse(command))[1]))
            code, output = self.run(self.parse(command))
            may_fail = command.startswith(("diff ", "get pods --watch"))
            if (code != 0 and not may_fail) or not re.search(wanted.replace("$NODE", self.node), output):
                wrong.append(f"{command}: exit code {code}, not {wanted!r}: {output[-1000:]}")
            if command.startswith("debug box"):
                self.streams()
        assert not wrong, "\n".join(wrong)
        assert (self.dir / "back").read_text() == FILES["map.yaml"], "cp brought back something else"

    def streams(self):
        """Runs the commands that do not exit by themselves."""
        attached = self.started("attach", "box")
        self.first_line(attached, "tick")
        proxy = self.started("proxy", "--port=0")
        port = int(self.first_line(proxy, "Starting to serve").rsplit(":", 1)[1])
        assert ('"kind": "NamespaceList"' in get(port, "/api/v1/namespaces")
            or '"kind":"NamespaceList"' in get(port, "/api/v1/namespaces")), "proxy"
        code, output = self.run(["exec", "box", "--", "sh", "-c", "httpd -p 8000 -h /www"])
        assert code == 0, output
        forward = self.started("port-forward", "pod/box", ":8000")
        port = int(re.search(r":(\d+) ->", self.first_line(forward, "Forwarding from 127.0.0.1"))[1])
        assert "busybox says hello" in get(port, "/index.html"), "port-forward brings another page"
        for process in (attached, proxy, forward):
            process.kill()
            process.wait()

    def started(self, *args):
        return subprocess.Popen(
            self.command(list(args)),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            stdin=subprocess.DEVNULL,
            text=True,
            env=self.env,
        )

    @staticmethod
    def first_line(process, wanted):
        while select.select([process.stdout], [], [], 30)[0]:
            line = process.stdout.readline()
            if wanted in line or not line:
                break
        else:
            line = ""
        assert wanted in line, f"{process.args}: no line with {wanted!r}"
        return line.strip()

    def none_is_left_out(self):
        def listed(*args):
            output = subprocess.run([self.binary, *args, "--help"], capture_output=True, text=True).stdout
            return re.findall(r"^  ([a-z][a-z-]+)  ", output, re.M)

        missing = [verb for verb in listed() if verb not in self.used | LOCAL]
        for verb in ("create", "set", "rollout", "apply", "auth", "certificate", "top", "cluster-info"):
            missing += [f"{verb} {below}" for below in listed(verb) if f"{verb} {below}" not in self.used]
        assert not missing, "never run: " + ", ".join(missing)


def get(port, path):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)
    connection.request("GET", path)
    return connection.getresponse().read().decode()


def main():
    for release in RELEASES:
        harness.fetch_kubectl(release)
    if shutil.which("openssl") is None:
        harness.skip("needs openssl, for a certificate request")
    harness.fetch_kubectl()
    harness.enter_namespace()
    cluster = Cluster()

    def start():
        cluster.start()
        archive = cluster.data / "busybox.tar"
        harness.docker_archive(archive, "local/busybox:1", ["sh"])
        cluster.image("import", str(archive))
        wait_for(
            "a node",
            lambda: "True"
            in cluster.kubectl(
                "get", "nodes", "-o", "jsonpath={..status.conditions[?(@.type=='Ready')].status}"
            ).stdout,
        )

    steps = [start]
    for release in RELEASES:
        kubectl = Kubectl(cluster, release)
        for step in (kubectl.commands, kubectl.none_is_left_out):
            steps.append(harness.named(f"kubectl {release}: {step.__name__}", step))
    return harness.run_steps("kubectl commands", steps, cluster)


if __name__ == "__main__":
    sys.exit(main())
