// pods/exec, pods/attach and pods/portforward. Forwards the client's upgrade to the pod's kubelet,
// then relays the two connections without interpreting them.
#include "handlers/kubelet_client.hpp"
#include "request_handler.hpp"
#include "skiff/base/text.hpp"
#include "skiff/http/query_flag.hpp"
#include "skiff/http/websocket.hpp"

namespace skiff::apiserver {

using api::Value;

namespace {

constexpr std::size_t kMaxErrorBytes = 64 * 1024;

// The request's options as the kubelet wants them.
http::Query node_query(const http::Query& q, std::string_view subresource) {
  http::Query out;
  if (subresource == "portforward") {
    for (const std::string_view ports : q.all("ports")) out.add("port", std::string(ports));
    return out;
  }
  constexpr std::pair<std::string_view, std::string_view> kFlags[] = {
      {"stdin", "input"}, {"stdout", "output"}, {"stderr", "error"}, {"tty", "tty"}};
  for (const auto& [name, at_node] : kFlags) {
    if (http::is_on(q, name)) out.add(std::string(at_node), "1");
  }
  for (const std::string_view part : q.all("command")) out.add("command", std::string(part));
  return out;
}

// The request's options as the document that admission looks at ("PodExecOptions").
Value options_document(const Context& c) {
  const http::Query& q = c.request.query;
  const std::string& sub = c.info.subresource;
  const api::Subresource& kind = *c.resource->subresource(sub);
  Value out = Value::object({{"kind", kind.kind}, {"apiVersion", "v1"}});
  if (sub == "proxy") return out;
  if (sub == "portforward") {
    for (const std::string_view port : q.all("ports")) {
      out.member("ports").push_back(std::atoi(std::string(port).c_str()));
    }
    return out;
  }
  for (const std::string_view flag : {"stdin", "stdout", "stderr", "tty"}) {
    if (http::is_on(q, flag)) out.set(flag, true);
  }
  if (!q.get("container").empty()) out.set("container", q.get("container"));
  for (const std::string_view part : q.all("command")) out.member("command").push_back(part);
  return out;
}

}  // namespace

// Webhooks and policies are asked about CONNECT too.
Task<Result<void>> RequestHandler::admit_connection(Context* c) {
  const registry::Target target = target_of(*c);
  if (!admission_.has_hooks(registry::Operation::connect, target)) co_return Result<void>();
  registry::WriteContext context;
  context.user = c->user;
  context.warnings = &c->warnings;
  context.audit = c->audit;
  Value options = options_document(*c);
  registry::AdmissionRequest request;
  request.operation = registry::Operation::connect;
  request.target = &target;
  request.resource = target.resource.get();
  request.context = &context;
  request.object = &options;
  SKIFF_CO_CHECK(co_await admission_.mutate(request));
  co_return co_await admission_.validate(request);
}

// Headers by which client and node agree on a protocol.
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

Result<std::string> RequestHandler::connect_url(const Context& c) const {
  SKIFF_TRY(const registry::ItemPtr item, registry_.get({c.resource, c.info.ns, c.info.name, ""}));
  const registry::ObjectPtr pod = registry::object_of(item);
  const http::Query& q = c.request.query;
  const std::string& sub = c.info.subresource;
  std::string path = "/" + c.info.ns + "/" + c.info.name;
  if (sub == "portforward") {
    path.insert(0, "/portForward");
  } else {
    SKIFF_TRY(const std::string container, choose_container(pod->root(), q.get("container")));
    path = "/" + sub + path + "/" + container;
  }
  SKIFF_TRY(const std::string node, kubelet_url_of(pod->root()));
  return node + path + "?" + node_query(q, sub).to_string();
}

// What the node answered instead of an upgrade goes to the client as it is.
Task<Result<void>> RequestHandler::forward_error(Context* c, http::ResponseStream* reply,
                                                 http::Exchange* exchange) {
  SKIFF_CO_TRY(std::string text, co_await reply->read_all(kMaxErrorBytes));
  if (reply->status() < 400) {
    co_return Error{Code::internal,
                    "invalid upgrade response: status code " + std::to_string(reply->status())};
  }
  http::Response response = http::Response::text(reply->status(), std::move(text));
  const std::string_view type = reply->headers().get("Content-Type");
  if (!type.empty()) response.headers.set("Content-Type", std::string(type));
  finish(*c, response);
  exchange->respond(std::move(response));
  co_return Result<void>();
}

Task<Result<void>> RequestHandler::connect(std::unique_ptr<Context>* context,
                                           http::Exchange* exchange) {
  Context& c = **context;
  const http::Method method = c.request.method;
  if (method != http::Method::get && method != http::Method::post) co_return method_not_allowed();
  SKIFF_CO_TRY(std::string url, connect_url(c));
  if (!http::is_upgrade_request(c.request)) {
    co_return Error{Code::bad_request, "Upgrade request required"};
  }
  http::ClientRequest request;
  request.url = std::move(url);
  request.headers = upgrade_headers(c.request.headers);
  request.headers.add("Audit-ID", c.audit_id);
  auto response = co_await options_.nodes->stream(std::move(request));
  if (!response) {
    co_return Error{Code::internal, "error dialing backend: " + response.error().message};
  }
  if ((*response)->status() != 101) co_return co_await forward_error(&c, response->get(), exchange);
  co_return co_await join_upgrade(context, std::move(*response), exchange);
}

// Joins the client's connection with one that has been upgraded for it.
Task<Result<void>> RequestHandler::join_upgrade(std::unique_ptr<Context>* context,
                                                std::unique_ptr<http::ResponseStream> response,
                                                http::Exchange* exchange) {
  auto client = co_await exchange->upgrade(upgrade_headers(response->headers()));
  if (!client) co_return client.error();
  const std::unique_ptr<http::ByteStream> node = response->upgraded();
  response.reset();
  context->reset();  // this may last for days
  co_await http::join(env_.clock, *client, node.get());
  co_return Result<void>();
}

}  // namespace skiff::apiserver
