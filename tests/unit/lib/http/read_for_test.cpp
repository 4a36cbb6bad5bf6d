#include "skiff/lib/http/read_for.hpp"

#include <catch2/catch_test_macros.hpp>
#include <cstddef>
#include <string>
#include <utility>

#include "skiff/lib/base/task.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/message.hpp"
#include "skiff/lib/http/server.hpp"
#include "unit/lib/http/fixture.hpp"

namespace read_for_test {

using namespace skiff;
using namespace skiff::http;
using namespace skiff::http::test;

namespace {

std::string numbers(std::size_t bytes) {
  std::string out;
  while (out.size() < bytes) out += std::to_string(out.size()) + " ";
  return out;
}

// Passes on the response to one request.
class Proxy final : public Handler {
 public:
  Proxy(Client* client, ClientRequest request) : client_(client), request_(std::move(request)) {}

  Task<void> handle(Request /*request*/, Exchange& exchange) override {
    const auto response = co_await client_->stream(request_);
    if (!response || !co_await exchange.start({})) co_return;
    for (;;) {
      auto part = co_await read_for(response->get(), &exchange);
      if (!part || part->empty()) co_return;
      CHECK(part->size() <= 128 * 1024);
      if (!co_await exchange.write({std::move(*part)})) co_return;
    }
  }

 private:
  Client* client_;
  ClientRequest request_;
};

Task<void> expect_body(Client* client, std::string url, std::string body, Server* front,
                       Server* back) {
  const auto response = co_await client->request(get(std::move(url)));
  CHECK((response && response->body == body));
  co_await front->stop();
  co_await back->stop();
}

}  // namespace

TEST_CASE("a proxy that reads for its client passes on the whole body, in bounded parts") {
  Loop loop;
  TestHandler echo(loop.env);
  Server back(loop.env, echo, plain_options());
  REQUIRE(back.listen().has_value());
  Client client(loop.env);
  const std::string body = numbers(1'000'000);
  Proxy proxy(&client, {.method = Method::post, .url = url_of(back, "/echo"), .body = body});
  Server front(loop.env, proxy, plain_options());
  REQUIRE(front.listen().has_value());
  loop.run(expect_body(&client, url_of(front, "/"), body, &front, &back));
}

}  // namespace read_for_test
