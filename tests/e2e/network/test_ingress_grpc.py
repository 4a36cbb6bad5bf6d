"""gRPC through an Ingress and a GRPCRoute, with the official library at both ends: every call type, with and
without TLS."""
import concurrent.futures
import os
import queue
import threading
import time

import pytest

from common import TIMEOUT, wait_equal, wait_for
from ingress_fixtures import Certificate, endpoint_slice, external_name, gateway, gateway_object, ingress
from ingress_fixtures import route_reasons, served_certificate, service, status
from manifests import manifest
from networks import add_local_addresses

ADDRESSES = FIRST, SECOND = "10.88.0.1", "10.88.0.2"


@pytest.fixture(scope="module")
def grpc():
    """Loaded only in the sandbox: the library must not be in a process that forks."""
    return pytest.importorskip("grpc", reason="needs grpcio")


@pytest.fixture(scope="module")
def certificate():
    return Certificate("rpc.example")


class Backends:
    def __init__(self, grpc, certificate):
        self.begun, self.ended, self.megabytes = threading.Event(), threading.Event(), 0
        self.servers = [self.serve(grpc, address, certificate) for address in ADDRESSES]

    def echo(self, request, context):
        context.set_trailing_metadata([("back", dict(context.invocation_metadata()).get("forth", "-"))])
        return request

    def hang(self, _, context):
        context.add_callback(self.ended.set)
        self.begun.set()
        self.ended.wait(2 * TIMEOUT)
        return b""

    def pour(self, *_):
        for _ in range(200):
            self.megabytes += 1
            yield bytes(1 << 20)

    def serve(self, grpc, address, certificate):
        unary = grpc.unary_unary_rpc_method_handler
        methods = {
            "Echo": unary(self.echo),
            "Hang": unary(self.hang),
            "Who": unary(lambda *_: address.encode()),
            "Fail": unary(lambda _, context: context.abort(grpc.StatusCode.NOT_FOUND, "no such boat")),
            "Pour": grpc.unary_stream_rpc_method_handler(self.pour),
            "Talk": grpc.stream_stream_rpc_method_handler(lambda messages, _: (word.upper() for word in messages)),
        }
        handler = grpc.method_handlers_generic_handler("test", methods)
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(8), [handler])
        server.add_insecure_port(f"{address}:9000")
        identity = certificate.key.read_bytes(), certificate.crt.read_bytes()
        server.add_secure_port(f"{address}:9443", grpc.ssl_server_credentials([identity]))
        server.start()
        return server


@pytest.fixture(scope="module", autouse=True)
def backends(server, grpc, certificate):
    add_local_addresses(*ADDRESSES)
    server.api.create(
        certificate.tls_secret("server"),
        manifest("Service", "rpc", spec={"ports": [{"port": 9000}]}),
        endpoint_slice("rpc", ADDRESSES, 9000),
        ingress("rpc.example", backend="rpc", port=9000, tls=True, ingress_class=None),
    )
    wait_for("the certificate", lambda: status("other") and served_certificate("rpc.example") == certificate.pem)
    return Backends(grpc, certificate)


@pytest.fixture(scope="module")
def channels(grpc, backends, certificate):
    options = [("grpc.default_authority", "rpc.example"), ("grpc.ssl_target_name_override", "rpc.example")]
    plain = grpc.insecure_channel("127.0.0.1:80", options)
    tls = grpc.secure_channel("127.0.0.1:443", grpc.ssl_channel_credentials(certificate.crt.read_bytes()), options)
    for channel in plain, tls:
        wait_for("an answer", lambda: not begin(channel, "Who").exception())
    return {"plain": plain, "tls": tls}


@pytest.fixture(params=["plain", "tls"])
def channel(request, channels):
    return channels[request.param]


@pytest.fixture
def call(grpc):
    def call(authority, method, port=8080, **metadata):
        """Returns the response, or the name of a failure's status code."""
        with grpc.insecure_channel(f"127.0.0.1:{port}", [("grpc.default_authority", authority)]) as channel:
            result = channel.unary_unary(method).future(b"echo", metadata=list(metadata.items()), timeout=TIMEOUT)
            return result.code().name if result.exception() else result.result().decode()

    return call


def begin(channel, method, message=b"", timeout=TIMEOUT, **options):
    return channel.unary_unary("/test/" + method).future(message, timeout, **options)


def test_calls_have_trailers_and_errors(channel):
    large = os.urandom(3 << 20)
    echo = begin(channel, "Echo", large, metadata=[("forth", "word")])
    assert echo.result() == large and ("back", "word") in echo.trailing_metadata()
    failed = begin(channel, "Fail")
    assert (failed.code().name, failed.details()) == ("NOT_FOUND", "no such boat")


def test_calls_of_one_connection_are_spread(channel):
    calls = [begin(channel, "Who") for _ in range(500)]
    assert {one.result().decode() for one in calls} == set(ADDRESSES)


def test_bidirectional_streaming(channel):
    messages = queue.Queue()
    responses = channel.stream_stream("/test/Talk")(iter(messages.get, None), timeout=TIMEOUT)
    for word in b"one", b"two":
        messages.put(word)
        assert next(responses) == word.upper()
    messages.put(None)
    assert not list(responses) and responses.code().name == "OK"


@pytest.mark.full
def test_a_slow_reader_blocks_only_its_stream(channels, backends):
    stream = channels["plain"].unary_stream("/test/Pour")(b"")
    wait_for("the stream", lambda: backends.megabytes)
    time.sleep(1)  # lets the buffers fill
    for _ in range(20):
        begin(channels["tls"], "Who").result()
    assert backends.megabytes < 200, "the whole stream was buffered"
    assert sum(map(len, stream)) == 200 << 20


def test_a_cancellation_reaches_the_backend(channels, backends):
    hanging = begin(channels["tls"], "Hang", timeout=None)
    assert backends.begun.wait(TIMEOUT)
    hanging.cancel()
    assert backends.ended.wait(30)  # sooner than the proxy's read timeout


def test_backends_with_tls(server, call):
    server.api.create(
        *service("secure", [FIRST], 9443), ingress("grpcs", {"backend-protocol": "GRPCS"}, backend="secure")
    )
    wait_equal(lambda: call("grpcs", "/test/Echo", 80), "echo")
    assert call("grpcs", "/test/Fail", 80) == "NOT_FOUND"


def test_grpc_routes(server, call):
    def rule(backend, **match):
        return {"matches": [match], "backendRefs": [{"name": backend, "port": 80}]}

    api, who = server.api, {"service": "test", "method": "Who"}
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
    api.create(
        external_name("alias", "rpc.default.svc"), *service("first", [FIRST], 9000), *service("second", [SECOND], 9000)
    )
    api.create(gateway("rpc", {"port": 8080}, {"port": 8081, "allowedRoutes": {"kinds": [{"kind": "HTTPRoute"}]}}))
    for name, rules in routes.items():
        api.create(gateway_object("GRPCRoute", name, parentRefs=[{"name": "rpc"}], hostnames=[name], rules=rules))
    wait_equal(lambda: call("regex", "/test/Who"), SECOND)
    assert call("exact", "/test/Who") == FIRST
    assert call("exact", "/test/Who", version="2") == SECOND
    assert call("exact", "/other/Who") == call("exact", "/test/Fail") == "UNAVAILABLE"
    assert call("regex", "/test/Echo") == "echo"
    assert call("regex", "/test/Fail") == "UNIMPLEMENTED"
    api.wait(
        "grpcroute", "regex", lambda r: route_reasons(r) == {"Accepted": "Accepted", "ResolvedRefs": "ResolvedRefs"}
    )
    api.wait("grpcroute", "exact", lambda r: route_reasons(r)["ResolvedRefs"] == "BackendNotFound")
    api.wait("gateway", "rpc", lambda g: [one["attachedRoutes"] for one in g["status"]["listeners"]] == [2, 0])


@pytest.mark.isolated
def test_calls_avoid_backends_that_have_stopped(channels, backends):
    def responders():
        return {begin(channels["tls"], "Who").result().decode() for _ in range(50)}

    assert responders() == {FIRST, SECOND}
    backends.servers[0].stop(5).wait()
    assert responders() == {SECOND}
    backends.servers[1].stop(5).wait()
    assert begin(channels["tls"], "Who").code().name == "UNAVAILABLE"
