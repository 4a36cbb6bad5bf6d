#include "skiff/lib/grpc/grpc.hpp"

#include <unistd.h>

#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/grpc/message.hpp"

namespace grpc_test {

using namespace skiff;

namespace {

struct Fixture {
  asio::io_context io{1};
  RealClock clock;
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{1};
  Env env{io.get_executor(), &clock, &random, &metrics, &blocking};
  std::string socket = "/tmp/skiff-grpc-" + std::to_string(::getpid()) + ".sock";

  void run(Task<void> body) {
    TaskGroup group(io.get_executor());
    group.spawn("test", std::move(body));
    io.run_for(30s);
    REQUIRE(group.size() == 0);
  }
};

Task<Result<std::string>> echo(std::string request) { co_return request; }
Task<Result<std::string>> reject(std::string /*request*/) {
  co_return Error{Code::not_found, "no 100% volume: \xC3\xA4"};
}

}  // namespace

TEST_CASE("gRPC calls return responses and errors") {
  Fixture fixture;
  grpc::Server server(fixture.env, {{"/x.Y/Echo", echo}, {"/x.Y/Refuse", reject}});
  REQUIRE(server.listen(fixture.socket).has_value());
  const std::vector<std::string> texts = {"hello", "", std::string(grpc::kMaxMessage, 'x')};
  auto test = [&]() -> Task<void> {
    for (const std::string& text : texts) {
      const auto response =
          co_await grpc::call(fixture.env, fixture.socket, "/x.Y/Echo", text, 10s);
      REQUIRE(response.has_value());
      CHECK(*response == text);
    }
    const auto long_request =
        co_await grpc::call(fixture.env, fixture.socket, "/x.Y/Refuse", texts.back() + "x", 10s);
    REQUIRE_FALSE(long_request.has_value());
    CHECK(long_request.error().message.starts_with("rpc error: code = ResourceExhausted"));
    const auto long_response =
        co_await grpc::call(fixture.env, fixture.socket, "/x.Y/Echo", "hello", 10s, 4);
    REQUIRE_FALSE(long_response.has_value());
    CHECK(long_response.error().code == Code::bad_request);
    const auto refused = co_await grpc::call(fixture.env, fixture.socket, "/x.Y/Refuse", "a", 10s);
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().code == Code::not_found);
    CHECK(refused.error().message == "rpc error: code = NotFound desc = no 100% volume: \xC3\xA4");
    const auto unknown = co_await grpc::call(fixture.env, fixture.socket, "/x.Y/Other", "a", 10s);
    REQUIRE_FALSE(unknown.has_value());
    CHECK(unknown.error().code == Code::not_acceptable);
    const auto stream = co_await grpc::open_stream(fixture.env, fixture.socket, "/x.Y/Echo", "one");
    REQUIRE(stream.has_value());
    const auto first = co_await (*stream)->next();
    REQUIRE(first.has_value());
    CHECK(*first == "one");
    const auto end = co_await (*stream)->next();
    REQUIRE(end.has_value());
    CHECK_FALSE(end->has_value());
    co_await server.stop();
    const auto nobody = co_await grpc::call(fixture.env, fixture.socket, "/x.Y/Echo", "a", 10s);
    REQUIRE_FALSE(nobody.has_value());
    CHECK(nobody.error().code == Code::unavailable);
  };
  fixture.run(test());
}

TEST_CASE("a gRPC call without a response ends at its deadline or with the server") {
  Fixture fixture;
  Channel<std::string> requests(fixture.env.executor, 2);
  const auto hang = [&](std::string request) -> Task<Result<std::string>> {
    requests.try_push(request);
    co_await fixture.clock.sleep_for(1h);
    co_return request;
  };
  grpc::Server server(fixture.env, {{"/x.Y/Hang", hang}});
  REQUIRE(server.listen(fixture.socket).has_value());
  auto test = [&]() -> Task<void> {
    const auto stream = co_await grpc::open_stream(fixture.env, fixture.socket, "/x.Y/Hang", "a");
    REQUIRE(stream.has_value());
    co_await race_for((*stream)->next(),
                      [](auto* received) -> Task<void> { co_await received->pop(); }(&requests));
    const auto late = co_await grpc::call(fixture.env, fixture.socket, "/x.Y/Hang", "b", 10ms);
    REQUIRE_FALSE(late.has_value());
    CHECK(late.error().code == Code::timeout);
    co_await server.stop();
    const auto lost = co_await (*stream)->next();
    REQUIRE_FALSE(lost.has_value());
    CHECK(lost.error().code == Code::unavailable);
  };
  fixture.run(test());
}

}  // namespace grpc_test
