"""gRPC through an Ingress and a GRPCRoute, with the official library at both ends: every call type, with and
without TLS."""
import concurrent.futures
import json
import os
import queue
import subprocess
import sys
import threading
import time

import harness
from harness import Cluster, check, wait_for
from ingress_fixtures import ingress, resource, service

try:
    import grpc
except ImportError:
    if sys.executable != "/usr/bin/python3":  # Debian's gRPC belongs to Debian's Python
        os.execv("/usr/bin/python3", ["/usr/bin/python3", *sys.argv])
    harness.skip("needs python3-grpcio")
harness.fetch_kubectl()
harness.enter_namespace()

ADDRESSES = ["10.88.0.1", "10.88.0.2"]
cluster = Cluster()
servers, channels = {}, []
begun, ended = threading.Event(), threading.Event()
sent = []


def echo(request, context):
    context.set_trailing_metadata([("back", dict(context.invocation_metadata()).get("forth", "-"))])
    return request


def hang(_, context):
    context.add_callback(ended.set)
    begun.set()
    ended.wait(60)
    return b""


def stream_megabytes(*_):
    for i in range(200):
        sent.append(i)
        yield bytes(1 << 20)


def serve(address):
    unary = grpc.unary_unary_rpc_method_handler
    methods = {
        "Echo": unary(echo),
        "Hang": unary(hang),
        "Who": unary(lambda *_: address.encode()),
        "Fail": unary(lambda _, context: context.abort(grpc.StatusCode.NOT_FOUND, "no such boat")),
        "Pour": grpc.unary_stream_rpc_method_handler(stream_megabytes),
        "Talk": grpc.stream_stream_rpc_method_handler(lambda messages, _: (word.upper() for word in messages)),
    }
    servers[address] = grpc.server(
        concurrent.futures.ThreadPoolExecutor(8), [grpc.method_handlers_generic_handler("test", methods)]
    )
    servers[address].add_insecure_port(f"{address}:9000")
    identity = [((cluster.data / "key").read_bytes(), (cluster.data / "crt").read_bytes())]
    servers[address].add_secure_port(f"{address}:9443", grpc.ssl_server_credentials(identity))
    servers[address].start()


def start():
    for address in ADDRESSES:
        subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
    cluster.start()
    key, certificate = cluster.data / "key", cluster.data / "crt"
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-subj",
            "/CN=rpc.example",
            "-keyout",
            key,
            "-out",
            certificate,
        ],
        check=True,
        capture_output=True,
    )
    cluster.kubectl("create", "secret", "tls", "rpc", f"--cert={certificate}", f"--key={key}")
    for document in (
        {"apiVersion": "v1", "kind": "Service", "spec": {"ports": [{"port": 9000}]}},
        {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "addressType": "IPv4",
            "ports": [{"port": 9000}],
            "endpoints": [{"addresses": [address]} for address in ADDRESSES],
        },
    ):
        document["metadata"] = {"name": "rpc", "labels": {"kubernetes.io/service-name": "rpc"}}
        cluster.kubectl("create", "-f", "-", stdin=json.dumps(document))
    cluster.kubectl("create", "ingress", "rpc", "--rule=rpc.example/*=rpc:9000,tls=rpc")
    for address in ADDRESSES:
        serve(address)
    options = [
        ("grpc.default_authority", "rpc.example"),
        ("grpc.ssl_target_name_override", "rpc.example"),
        ("grpc.enable_http_proxy", 0),
    ]
    channels.append(grpc.insecure_channel("127.0.0.1:80", options))
    channels.append(
        grpc.secure_channel("127.0.0.1:443", grpc.ssl_channel_credentials(certificate.read_bytes()), options)
    )
    for channel in channels:
        wait_for("an answer", lambda: not channel.unary_unary("/test/Who").future(b"", timeout=5).exception())


def calls_have_trailers_and_errors():
    for channel in channels:
        large = os.urandom(3 << 20)
        response, call = channel.unary_unary("/test/Echo").with_call(large, metadata=[("forth", "word")], timeout=30)
        assert response == large and ("back", "word") in call.trailing_metadata(), "the echo differs"
        failed = channel.unary_unary("/test/Fail").future(b"", timeout=30)
        assert (failed.code(), failed.details()) == (grpc.StatusCode.NOT_FOUND, "no such boat"), str(failed)
        many = [channel.unary_unary("/test/Who").future(b"", timeout=60) for _ in range(500)]
        assert {one.result().decode() for one in many} == set(ADDRESSES), "calls of one connection are not spread"


def bidirectional_streaming():
    for channel in channels:
        messages = queue.Queue()
        responses = channel.stream_stream("/test/Talk")(iter(messages.get, None), timeout=30)
        for word in (b"one", b"two"):
            messages.put(word)
            assert next(responses) == word.upper(), "another answer"
        messages.put(None)
        assert not list(responses) and responses.code() == grpc.StatusCode.OK, str(responses)


def a_slow_reader_blocks_only_its_stream():
    stream = channels[0].unary_stream("/test/Pour")(b"", timeout=120)
    time.sleep(1)
    for _ in range(20):
        channels[1].unary_unary("/test/Who")(b"", timeout=30)
    assert len(sent) < 200, "the whole stream was buffered"
    assert sum(map(len, stream)) == 200 << 20, "bytes are missing"


def a_call_is_cancelled():
    call = channels[1].unary_unary("/test/Hang").future(b"")
    assert begun.wait(30), "it does not arrive"
    call.cancel()
    assert ended.wait(30), "the cancellation did not reach the server"


def call(authority, method, port=80, **metadata):
    """Returns the response, or the status code of a failure."""
    with grpc.insecure_channel(
        f"127.0.0.1:{port}", [("grpc.default_authority", authority), ("grpc.enable_http_proxy", 0)]
    ) as channel:
        result = channel.unary_unary(method).future(b"echo", metadata=list(metadata.items()), timeout=30)
        return result.code() if result.exception() else result.result().decode()


def backends_with_tls():
    cluster.apply(
        *service("secure", ADDRESSES[:1], 9443), ingress("grpcs", {"backend-protocol": "GRPCS"}, backend="secure")
    )
    wait_for("a call over TLS", lambda: call("grpcs", "/test/Echo") == "echo")
    assert call("grpcs", "/test/Fail") == grpc.StatusCode.NOT_FOUND, "the status is lost"


def grpc_routes():
    def rule(backend, **match):
        return {"matches": [match], "backendRefs": [{"name": backend, "port": 80}]}

    def conditions(name):
        parents = cluster.json("get", "grpcroute", name).get("status", {}).get("parents", [])
        return {c["type"]: c["reason"] for parent in parents for c in parent["conditions"]}

    version, who = "gateway.networking.k8s.io/v1", {"service": "test", "method": "Who"}
    wait_for("the GatewayClass", lambda: cluster.kubectl("get", "gatewayclass", "skiff", ok=False).returncode == 0)
    routes = {
        "exact": [
            rule("first", method={"service": "test"}),
            rule("absent", method={"method": "Who"}),
            rule("second", method=who, headers=[{"name": "version", "value": "2"}]),
            rule("alias", method={**who, "method": "Fail"}),
        ],
        "regex": [
            rule("second", method={"type": "RegularExpression", "service": "^te.t$", "method": "W.o|Other"}),
            rule("first", method={"method": "Echo"}),
        ],
    }
    cluster.apply(
        *service("first", ADDRESSES[:1], 9000),
        *service("second", ADDRESSES[1:], 9000),
        resource("v1", "Service", "alias", spec={"type": "ExternalName", "externalName": "rpc.default.svc"}),
        resource(
            version,
            "Gateway",
            "rpc",
            spec={
                "gatewayClassName": "skiff",
                "listeners": [
                    {"name": "any", "port": 8080, "protocol": "HTTP"},
                    {
                        "name": "http",
                        "port": 8081,
                        "protocol": "HTTP",
                        "allowedRoutes": {"kinds": [{"kind": "HTTPRoute"}]},
                    },
                ],
            },
        ),
        *(
            resource(
                version, "GRPCRoute", name, spec={"parentRefs": [{"name": "rpc"}], "hostnames": [name], "rules": rules}
            )
            for name, rules in routes.items()
        ),
    )
    wait_for("the routes", lambda: call("regex", "/test/Who", 8080) == ADDRESSES[1])
    for host, method, metadata, wanted in (
        ("exact", "/test/Who", {}, ADDRESSES[0]),
        ("exact", "/test/Who", {"version": "2"}, ADDRESSES[1]),
        ("exact", "/other/Who", {}, grpc.StatusCode.UNAVAILABLE),
        ("exact", "/test/Fail", {}, grpc.StatusCode.UNAVAILABLE),
        ("regex", "/test/Echo", {}, "echo"),
        ("regex", "/test/Fail", {}, grpc.StatusCode.UNIMPLEMENTED),
    ):
        got = call(host, method, 8080, **metadata)
        assert got == wanted, f"{host}{method} with {metadata}: {got}"
    wait_for("the status", lambda: conditions("regex") == {"Accepted": "Accepted", "ResolvedRefs": "ResolvedRefs"})
    wait_for("the missing backend", lambda: conditions("exact").get("ResolvedRefs") == "BackendNotFound")
    wait_for(
        "attached routes",
        lambda: [one["attachedRoutes"] for one in cluster.json("get", "gateway", "rpc")["status"]["listeners"]]
        == [2, 0],
    )


def endpoints_leave():
    who = channels[1].unary_unary("/test/Who")
    servers[ADDRESSES[0]].stop(5).wait()
    assert {who(b"", timeout=30).decode() for _ in range(50)} == {ADDRESSES[1]}, "somebody else answers"
    servers[ADDRESSES[1]].stop(5).wait()
    assert who.future(b"", timeout=30).code() == grpc.StatusCode.UNAVAILABLE, "nobody is there"
    for channel in channels:
        channel.close()


sys.exit(
    harness.run_steps(
        "ingress_grpc",
        [
            start,
            calls_have_trailers_and_errors,
            bidirectional_streaming,
            a_slow_reader_blocks_only_its_stream,
            a_call_is_cancelled,
            backends_with_tls,
            grpc_routes,
            endpoints_leave,
        ],
        cluster,
    )
)
