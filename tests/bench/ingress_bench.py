"""./dev bench ingress: requests a second through the Ingress proxy, against nginx with one process, and against Traefik
if it is in PATH. Only skiff writes an access log. The client, the proxy and the backend share the CPUs."""
import functools
import json
import os
import shutil
import subprocess

import sandbox
from common import sh, wait_for
from ingress_fixtures import service
from local_clusters import fetch
from networks import NODE, add_local_addresses, add_uplink, override_file
from nodes import Server
from traffic_loads import SECONDS, Load, compare, nginx_config, parse_arguments, wrk

HOST = "web.test"
BACKEND_ADDRESS, BACKEND_PORT = "198.51.100.9", 8081
BACKEND = f"{BACKEND_ADDRESS}:{BACKEND_PORT}"
HTTP, HTTPS = 0, 1  # positions in the ports of a proxy


def h2load(name: str, arguments: str) -> Load:
    return Load(name, f"h2load -D{SECONDS} {arguments}", r"([\d.]+) req/s")


LOADS = [
    (wrk("1 KB, HTTP", "-c32 http://{host}:{port}/small"), HTTP),
    (wrk("1 KB, HTTPS", "-c32 https://{host}:{port}/small"), HTTPS),
    (h2load("1 KB, HTTP/2", "-c8 -m8 https://{host}:{port}/small"), HTTPS),
    (wrk("4 MB, HTTPS", "-c4 https://{host}:{port}/large"), HTTPS),
    (h2load("4 MB, HTTP/2", "-c4 https://{host}:{port}/large"), HTTPS),
    (wrk("1 KB, HTTPS, a connection each", "-c16 -H 'Connection: close' https://{host}:{port}/small"), HTTPS),
]


def start_nginx(name: str, http: str) -> None:
    with open(name, "w") as file:
        file.write(nginx_config(http))
    subprocess.Popen(["nginx", "-e", "stderr", "-p", os.getcwd(), "-c", name])


def start_skiff() -> tuple[int, int]:
    server = Server().start_node()
    for one in service("web", [BACKEND_ADDRESS], BACKEND_PORT):
        server.api.create(one)
    server.kubectl("create", "secret", "tls", "web", "--cert", "tls.crt", "--key", "tls.key")
    server.kubectl("create", "ingress", "web", "--rule", f"{HOST}/*=web:80,tls=web")
    return 80, 443


def start_nginx_proxy() -> tuple[int, int]:
    start_nginx(
        "proxy.conf",
        f"upstream web {{ server {BACKEND}; keepalive 128; keepalive_requests 100000000; }}"
        "server { listen 1080; listen 1443 ssl http2;"
        " ssl_protocols TLSv1.3; ssl_certificate tls.crt; ssl_certificate_key tls.key; location / {"
        ' proxy_pass http://web; proxy_http_version 1.1; proxy_buffering off; proxy_set_header Connection ""; } }',
    )
    return 1080, 1443


def start_traefik() -> tuple[int, int]:
    router = {"rule": f"Host(`{HOST}`)", "service": "web"}
    http = {
        "routers": {"plain": router, "secure": {**router, "tls": {}}},
        "services": {"web": {"loadBalancer": {"servers": [{"url": f"http://{BACKEND}"}]}}},
    }
    with open("routes.yaml", "w") as file:
        json.dump({"http": http, "tls": {"certificates": [{"certFile": "tls.crt", "keyFile": "tls.key"}]}}, file)
    flags = "entrypoints.plain.address=:2080", "entrypoints.secure.address=:2443", "global.checknewversion=false"
    subprocess.Popen(
        ["traefik", "--providers.file.filename=routes.yaml", *(f"--{flag}" for flag in flags)],
        stdout=subprocess.DEVNULL,
    )
    return 2080, 2443


def main() -> None:
    arguments = parse_arguments(__doc__)
    sandbox.enter(host_disk=True)
    with sandbox.script():
        os.chdir(sandbox.directory())
        add_uplink()
        add_local_addresses(BACKEND_ADDRESS)
        override_file("/etc/hosts", f"127.0.0.1 localhost\n{NODE} {HOST}\n")
        sh(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt"
            f" -subj /CN={HOST} -addext subjectAltName=DNS:{HOST}"
            " && yes | head -c 1000 >small && head -c 4M /dev/urandom >large"
        )
        start_nginx("backend.conf", f"server {{ listen {BACKEND}; sendfile on; root .; }}")
        proxies = {"skiff": start_skiff(), "nginx": start_nginx_proxy()}
        if shutil.which("traefik"):
            proxies["Traefik"] = start_traefik()
        for name, ports in proxies.items():
            wait_for(name, lambda: isinstance(fetch(ports[HTTP], "/small", address=HOST), str))
        for load, scheme in LOADS:
            sides = {name: functools.partial(load.rate, HOST, ports[scheme]) for name, ports in proxies.items()}
            compare(arguments, load.name, sides)


if __name__ == "__main__":
    main()
