#include "streams.hpp"

#include "skiff/lib/base/terminal.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::kubectl {

Task<Result<std::unique_ptr<http::Channels>>> open_channels(Session* s, std::string path,
                                                            std::string protocol) {
  auto upgrade = [s, path](http::Headers headers) {
    return cmdutil::open_stream(&s->client, {.url = path, .headers = headers, .timeout = 60s}, 101);
  };
  SKIFF_CO_TRY(auto socket,
               co_await http::WebSocket::connect(s->env, std::move(upgrade), std::move(protocol)));
  co_return http::message_channels(s->env, std::move(socket), {});
}

Result<void> print_piece(std::string_view bytes) {
  write_data(bytes);
  return flush_output();
}

Task<Result<void>> stream_body(Session* s, std::string path, Sink sink, std::string accept) {
  http::ClientRequest request{.url = std::move(path)};
  request.headers.add("Accept", std::move(accept));
  SKIFF_CO_TRY(const auto response, co_await s->client.stream(std::move(request)));
  print_warnings(*s, response->headers());
  if (response->status() / 100 != 2) {
    SKIFF_CO_TRY(const std::string body, co_await response->read_all(1U << 20U));
    co_return client::error_from_response(response->status(), body);
  }
  for (;;) {
    SKIFF_CO_TRY(const std::string bytes, co_await response->read());
    if (bytes.empty()) co_return Result<void>();
    SKIFF_CO_CHECK(sink(bytes));
  }
}

}  // namespace skiff::kubectl
