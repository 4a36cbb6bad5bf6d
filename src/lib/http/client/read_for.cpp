#include "skiff/lib/http/read_for.hpp"

#include <string>

#include "client/response_reader.hpp"
#include "response_sender.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::http {

Task<Result<std::string>> read_for(ResponseStream* response, Exchange* exchange) {
  auto* reader = dynamic_cast<ResponseReader*>(response);
  auto* sender = dynamic_cast<ResponseSender*>(exchange);
  if (reader == nullptr || sender == nullptr || !reader->expects_more()) return response->read();
  return reader->read_up_to(sender->send_room());
}

}  // namespace skiff::http
