"""The workloads of the soak test, healthy and broken. Each function returns the objects for one name."""

IMAGE = "local/busybox:1"
SERVE = "trap 'exit 0' TERM; httpd -f -p 8080 -h /www & wait"
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
PATHS = {
    "Pod": "/api/v1/namespaces/{}/pods",
    "Service": "/api/v1/namespaces/{}/services",
    "ConfigMap": "/api/v1/namespaces/{}/configmaps",
    "Secret": "/api/v1/namespaces/{}/secrets",
    "Deployment": "/apis/apps/v1/namespaces/{}/deployments",
    "StatefulSet": "/apis/apps/v1/namespaces/{}/statefulsets",
    "DaemonSet": "/apis/apps/v1/namespaces/{}/daemonsets",
    "Job": "/apis/batch/v1/namespaces/{}/jobs",
    "CronJob": "/apis/batch/v1/namespaces/{}/cronjobs",
    "NetworkPolicy": "/apis/networking.k8s.io/v1/namespaces/{}/networkpolicies",
}


def resource(kind, name, **fields):
    version = PATHS[kind].split("/namespaces")[0].removeprefix("/apis/").removeprefix("/api/")
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def container(script=SERVE, name="main", **fields):
    return {"name": name, "image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", script], **fields}


def pod_spec(*containers, volume=None, **fields):
    """Every pod has a token with the shortest lifetime, so that its renewal is due within eight minutes."""
    volumes = [
        {"name": "token", "projected": {"sources": [{"serviceAccountToken": {"path": "t", "expirationSeconds": 600}}]}}
    ]
    if volume:
        volumes.append({"name": "data", **volume})
    mounts = [{"name": v["name"], "mountPath": "/" + v["name"]} for v in volumes]
    return {
        "terminationGracePeriodSeconds": 2,
        "volumes": volumes,
        "containers": [{**c, "volumeMounts": mounts} for c in containers or [container()]],
        **fields,
    }


def controller(kind, name, spec, **fields):
    labels = {"app": name}
    return resource(
        kind,
        name,
        spec={
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": spec},
            **fields,
        },
    )


def job_spec(script, **fields):
    return {"template": {"spec": pod_spec(container(script), restartPolicy="Never")}, **fields}


def web(name):
    probe = {"httpGet": {"port": 8080}, "periodSeconds": 10}
    return [
        controller("Deployment", name, pod_spec(container(readinessProbe=probe)), replicas=2),
        resource("Service", name, spec={"type": "NodePort", "selector": {"app": name}, "ports": [{"port": 8080}]}),
        resource("NetworkPolicy", name, spec={"podSelector": {"matchLabels": {"app": name}}, "ingress": [{}]}),
    ]


def configured(name):
    spec = pod_spec(container(envFrom=[{"secretRef": {"name": name}}]), volume={"configMap": {"name": name}})
    return [
        controller("DaemonSet", name, spec),
        resource("ConfigMap", name, data={"text": "x" * 50_000}),
        resource("Secret", name, stringData={"KEY": name}),
    ]


def database(name):
    return [
        controller(
            "StatefulSet",
            name,
            pod_spec(),
            replicas=2,
            serviceName=name,
            volumeClaimTemplates=[{"metadata": {"name": "disk"}, "spec": CLAIM}],
        )
    ]


def job(name):
    return [resource("Job", name, spec=job_spec("seq 2000", completions=2))]


def cron_job(name):
    return [resource("CronJob", name, spec={"schedule": "*/2 * * * *", "jobTemplate": {"spec": job_spec("true")}})]


def ephemeral_claim(name):
    return [resource("Pod", name, spec=pod_spec(volume={"ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}}))]


def failing_job(name):
    return [resource("Job", name, spec=job_spec("false", backoffLimit=2))]


def broken(spec):
    """One pod on every node."""
    return lambda name: [controller("DaemonSet", name, spec)]


HEALTHY = {f.__name__.replace("_", "-"): f for f in (web, configured, database, job, cron_job, ephemeral_claim)}
BROKEN = {
    "crash-loop": broken(pod_spec(container(), container("false", name="crash"))),
    "init-crash-loop": broken(pod_spec(initContainers=[container("false", name="init")])),
    "missing-image": broken(pod_spec(container(image="localhost:1/missing", imagePullPolicy="Always"))),
    "missing-command": broken(pod_spec(container(command=["/missing"]))),
    "missing-config-map": broken(pod_spec(volume={"configMap": {"name": "missing"}})),
    "missing-secret": broken(pod_spec(container(envFrom=[{"secretRef": {"name": "missing"}}]))),
    "never-ready": broken(pod_spec(container(readinessProbe={"tcpSocket": {"port": 1}, "periodSeconds": 20}))),
    "never-live": broken(pod_spec(container(livenessProbe={"exec": {"command": ["false"]}, "periodSeconds": 20}))),
    "out-of-memory": broken(
        pod_spec(container("s=x; while true; do s=$s$s; done", resources={"limits": {"memory": "8Mi"}}))
    ),
    "missing-claim": broken(pod_spec(volume={"persistentVolumeClaim": {"claimName": "missing"}})),
    "unschedulable": broken(pod_spec(container(resources={"requests": {"cpu": "1000"}}))),
    "failing-job": failing_job,
}
