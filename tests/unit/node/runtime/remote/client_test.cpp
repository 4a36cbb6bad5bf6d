#include "remote/client.hpp"

#include <boost/asio/local/stream_protocol.hpp>
#include <catch2/catch_test_macros.hpp>

#include "skiff/node/runtime/runtime.hpp"
#include "unit/node/runtime/image/fixture.hpp"

namespace client_test {

using namespace skiff;

TEST_CASE("a CRI runtime that resets the connection is unreachable") {
  using Unix = asio::local::stream_protocol;
  asio::io_context io;
  RealClock clock;
  SystemRandom random;
  metrics::Registry registry;
  BlockingPool blocking{1};
  const Env env{io.get_executor(), &clock, &random, &registry, &blocking};
  const runtime::Scratch directory;
  const std::string path = (directory.path / "cri.sock").string();
  const Unix::endpoint endpoint(path);
  Unix::acceptor listener(io, endpoint);
  // Closing a listener resets the connections that it has not accepted.
  listener.async_wait(Unix::acceptor::wait_read,
                      [&](boost::system::error_code) { listener.close(); });
  const runtime::remote::Client cri(env, path);
  Error error;
  const auto call = [&]() -> Task<void> {
    const auto reply = co_await cri.call("RuntimeService/ExecSync", "");
    if (!reply) error = reply.error();
  };
  TaskGroup group(io.get_executor());
  group.spawn("call", call());
  io.run_for(30s);
  INFO(error.message);
  CHECK(error.reason.name() == runtime::kRuntimeUnreachable.name());
}

}  // namespace client_test
