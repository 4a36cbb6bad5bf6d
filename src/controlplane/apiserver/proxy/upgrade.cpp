#include "proxy/upgrade.hpp"

#include <fmt/format.h>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/websocket.hpp"

namespace skiff::apiserver {

http::Headers upgrade_headers(const http::Headers& given) {
  http::Headers out;
  for (const http::Headers::Field& f : given) {
    const std::string name = lower(f.name);
    if (name == "upgrade" || name.starts_with("sec-websocket-") || name.starts_with("x-stream-")) {
      out.add(f.name, f.value);
    }
  }
  return out;
}

Result<void> check_upgrade_status(int status) {
  if (status == 101 || status >= 400) return {};
  return Error{Code::internal, fmt::format("invalid upgrade response: status code {}", status)};
}

Task<Result<void>> relay_upgrade(Clock* clock, std::unique_ptr<Context>* context,
                                 std::unique_ptr<http::ResponseStream> response,
                                 http::Exchange* exchange) {
  // The connection to the backend, and one read in each direction.
  constexpr std::size_t kRelayBytes = 96 * 1024;
  exchange->set_read_ahead(kRelayBytes);
  SKIFF_CO_TRY(auto client, co_await exchange->upgrade(upgrade_headers(response->headers())));
  const std::unique_ptr<http::ByteStream> backend = response->upgraded();
  response.reset();
  context->reset();  // this may last for days
  co_await http::join(clock, client, backend.get());
  co_return Result<void>();
}

}  // namespace skiff::apiserver
