#include "channel_client.hpp"

namespace skiff::kubectl {
namespace {

Task<Result<std::unique_ptr<http::ResponseStream>>> request_upgrade(Session* s, std::string path,
                                                                    http::Headers headers) {
  SKIFF_CO_TRY(auto response,
               co_await s->client.stream(
                   {.url = std::move(path), .headers = std::move(headers), .timeout = 60s}));
  if (response->status() == 101) co_return std::move(response);
  SKIFF_CO_TRY(const std::string body, co_await response->read_all(1U << 20U));
  co_return client::error_from_response(response->status(), body);
}

}  // namespace

Task<Result<std::unique_ptr<http::Channels>>> open_channels(Session* s, std::string path,
                                                            std::string protocol) {
  auto upgrade = [s, path](http::Headers headers) {
    return request_upgrade(s, path, std::move(headers));
  };
  SKIFF_CO_TRY(auto socket,
               co_await http::WebSocket::connect(s->env, std::move(upgrade), std::move(protocol)));
  co_return http::message_channels(s->env, std::move(socket), {});
}

}  // namespace skiff::kubectl
