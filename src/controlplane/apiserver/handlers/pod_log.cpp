#include "handlers/pod_log.hpp"

#include "proxy/bodies.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/channels.hpp"
#include "skiff/lib/http/query_flag.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::string_view kParameters[] = {"follow",    "previous",   "timestamps",
                                            "tailLines", "limitBytes", "sinceSeconds",
                                            "sinceTime", "stream",     "pretty"};

Result<void> check_parameters(const http::Query& q, std::string_view pod) {
  if (const std::string_view since = q.get("sinceTime"); !since.empty() && !parse_time(since))
    return bad_request("sinceTime \"" + std::string(since) + "\" is not an RFC 3339 time");
  api::FieldErrors problems;
  if (q.has("sinceSeconds") && q.has("sinceTime")) {
    problems.forbidden("", "at most one of `sinceTime` or `sinceSeconds` may be specified");
  }
  for (const auto& [name, minimum] :
       {std::pair("tailLines", 0), std::pair("limitBytes", 1), std::pair("sinceSeconds", 1)}) {
    SKIFF_TRY(const auto value, integer_parameter(q, name));
    if (value && *value < minimum) {
      problems.invalid(
          name, *value,
          minimum == 0 ? "must be greater than or equal to 0" : "must be greater than 0");
    }
  }
  if (problems.empty()) return {};
  return problems.to_error("", "PodLogOptions", pod);
}

// Log chunks are sent raw or as base64. An initial empty message signals readiness.
constexpr http::Subprotocol kSubprotocols[] = {
    {"", false, false}, {"binary.k8s.io", false, false}, {"base64.binary.k8s.io", true, false}};

Task<void> send_messages(http::ResponseStream* log, http::WebSocket* socket, bool base64) {
  std::string piece;
  for (;;) {
    const Result<void> sent = co_await socket->write(
        {http::Buffer(base64 ? base64_encode(piece) : std::move(piece))}, base64);
    if (!sent) co_return;
    auto next = co_await log->read();
    if (!next || next->empty()) break;
    piece = std::move(*next);
  }
  co_await socket->close(http::kClientCloseTimeout);
}

}  // namespace

Task<Result<void>> PodLogHandler::serve_websocket(Context* c, http::ResponseStream* log,
                                                  http::Exchange* exchange) {
  SKIFF_CO_TRY(const http::Subprotocol subprotocol,
               http::choose_subprotocol(c->request, kSubprotocols));
  auto socket = co_await http::WebSocket::accept(env_, std::move(c->request), exchange,
                                                 std::string(subprotocol.protocol));
  if (!socket) co_return socket.error();
  // The client is expected to send only a close frame.
  auto listen = [](http::WebSocket* from) -> Task<void> {
    char ignored[128];
    while (co_await from->read_some(ignored)) {
    }
  };
  co_await race(listen(socket->get()), send_messages(log, socket->get(), subprotocol.base64));
  co_return Result<void>();
}

Task<Result<void>> PodLogHandler::serve(Context* c, http::Exchange* exchange) {
  const http::Query& q = c->request.query;
  SKIFF_CO_TRY(registry::ItemPtr item, registry_.get({c->resource, c->info.ns, c->info.name, ""}));
  api::Ptr<api::corev1::Pod> pod(registry::object_of(std::exchange(item, nullptr)));
  SKIFF_CO_TRY(const std::string container, choose_container(*pod, q.get("container")));
  SKIFF_CO_CHECK(check_parameters(q, c->info.name));
  if (pod->spec().node_name().empty()) {
    http::Response empty = http::Response::make(204, "text/plain", {});
    finish_response(*c, empty);
    exchange->respond(std::move(empty));
    co_return Result<void>();
  }
  SKIFF_CO_TRY(const KubeletClient::Endpoint kubelet, http::is_on(q, "insecureSkipTLSVerifyBackend")
                                                          ? kubelets_.unverified_for_pod(*pod)
                                                          : kubelets_.for_pod(*pod));
  pod = {};  // each stream would keep another version of it in memory
  const std::string& base = kubelet.url;
  http::Query forwarded;
  for (const std::string_view name : kParameters) {
    if (const std::string* value = q.find(name)) forwarded.add(std::string(name), *value);
  }
  http::ClientRequest request;
  request.url = base + "/containerLogs/" + c->info.ns + "/" + c->info.name + "/" + container;
  if (!forwarded.empty()) request.url += "?" + forwarded.to_string();
  request.headers.add("Audit-ID", c->audit_id);
  auto stream = co_await kubelet.client->stream(std::move(request));
  if (!stream) {
    co_return Error{Code::internal, "Get \"" + base + "\": " + stream.error().message};
  }
  http::ResponseStream& log = **stream;
  if (log.status() != 200) {
    auto text = co_await log.read_all(64 * 1024);
    std::string message = text ? *text : text.error().message;
    while (!message.empty() && message.back() == '\n') message.pop_back();
    const Code code = log.status() == 404   ? Code::not_found
                      : log.status() == 400 ? Code::bad_request
                      : log.status() == 429 ? Code::too_many_requests
                                            : Code::internal;
    co_return Error{code, std::move(message)};
  }
  if (http::is_websocket_request(c->request)) {
    co_return co_await serve_websocket(c, &log, exchange);
  }
  http::Response head = http::Response::make(200, "text/plain", {});
  head.compressible = false;
  head.no_write_timeout = true;
  finish_response(*c, head);
  SKIFF_CO_CHECK(co_await exchange->start(std::move(head)));
  co_return co_await send_rest(&log, exchange);
}

}  // namespace skiff::apiserver
