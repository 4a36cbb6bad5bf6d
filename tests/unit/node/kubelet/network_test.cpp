// The gRPC probe against the official gRPC library (grpcio).
#include <signal.h>

#include <catch2/catch_test_macros.hpp>
#include <cstdio>

#include "prober/actions.hpp"

namespace network_test {

using namespace skiff;
using namespace skiff::kubelet;

namespace {

// The service name is the response in hexadecimal; any other name is NOT_FOUND.
constexpr const char* kHealthServer = R"(exec python3 -c '
import concurrent.futures, grpc, os
def check(request, context):
    try:
        return bytes.fromhex(request[2:].decode())
    except ValueError:
        context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
methods = {"Check": grpc.unary_unary_rpc_method_handler(check)}
handler = grpc.method_handlers_generic_handler("grpc.health.v1.Health", methods)
server = grpc.server(concurrent.futures.ThreadPoolExecutor(1), [handler])
port = server.add_insecure_port("127.0.0.1:0")
server.start()
print(os.getpid(), port, flush=True)
server.wait_for_termination(120)
')";

struct HealthServer {
  HealthServer() {
    REQUIRE(output != nullptr);
    REQUIRE(std::fscanf(output, "%d %hu", &pid, &port) == 2);
  }
  ~HealthServer() {
    ::kill(pid, SIGKILL);
    ::pclose(output);
  }
  std::string probe(const std::string& service) const {
    asio::io_context io;
    std::string verdict;
    auto run = [&]() -> Task<void> {
      const auto result = co_await check_grpc_health("127.0.0.1", port, service);
      verdict = result ? "up" : result.error().message;
    };
    TaskGroup group(io.get_executor());
    group.spawn("probe", run());
    io.run();
    return verdict;
  }

  std::FILE* output = ::popen(kHealthServer, "r");
  int pid = 0;
  std::uint16_t port = 0;
};

}  // namespace

TEST_CASE("a gRPC probe succeeds only for SERVING") {
  const HealthServer server;
  CHECK(server.probe("0801") == "up");
  CHECK(server.probe("0802") == "service unhealthy (responded with \"NOT_SERVING\")");
  CHECK(server.probe("") == "service unhealthy (responded with \"UNKNOWN\")");
  CHECK(server.probe("08").ends_with("not a valid protobuf message"));
  CHECK(server.probe("other").ends_with("code = NotFound desc = unknown service"));
}

}  // namespace network_test
