#include "handlers/connect.hpp"

#include "audit/audit.hpp"
#include "proxy/proxy.hpp"
#include "proxy/upgrade.hpp"
#include "skiff/api/editors/admission.hpp"
#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/query_flag.hpp"
#include "skiff/lib/http/websocket.hpp"

namespace skiff::apiserver {

using api::Value;

namespace {

constexpr std::size_t kMaxErrorBytes = 64 * 1024;

// Translates the admitted options to the kubelet's query parameters.
http::Query kubelet_query(const Value& options) {
  http::Query out;
  for (const auto port : api::admissionv1::PodPortForwardOptions(options).ports())
    out.add("port", fmt::to_string(port));
  const api::admissionv1::PodExecOptions exec(options);
  if (exec.stdin_()) out.add("input", "1");
  if (exec.stdout_()) out.add("output", "1");
  if (exec.stderr_()) out.add("error", "1");
  if (exec.tty()) out.add("tty", "1");
  for (const auto& part : exec.command()) out.add("command", std::string(part));
  return out;
}

// The request's options as the object for admission, such as a PodExecOptions.
Result<Value> options_document(const Context& c) {
  const http::Query& q = c.request.query;
  const std::string& sub = c.info.subresource;
  const api::Subresource& subresource = *c.resource->subresource(sub);
  Value out;
  api::edit<api::metav1::TypeMeta>(out).set_kind(subresource.kind).set_api_version("v1");
  if (sub == "proxy") {
    SKIFF_TRY(const std::string path, proxied_path(c));
    if (!path.empty()) api::edit<api::admissionv1::PodProxyOptions>(out).set_path(path);
    return out;
  }
  if (sub == "portforward") {
    const auto ports = api::edit<api::admissionv1::PodPortForwardOptions>(out).ports();
    for (const std::string_view list : q.all("ports")) {
      for (const std::string_view text : split(list, ',')) {
        const auto port = parse_integer<std::uint16_t>(text);
        if (!port) return bad_request(fmt::format("invalid port \"{}\"", text));
        ports.add(int{*port});
      }
    }
    return out;
  }
  const auto options = api::edit<api::admissionv1::PodExecOptions>(out);
  if (http::is_on(q, "stdin")) options.set_stdin(true);
  if (http::is_on(q, "stdout")) options.set_stdout(true);
  if (http::is_on(q, "stderr")) options.set_stderr(true);
  if (http::is_on(q, "tty")) options.set_tty(true);
  options.set_container(api::omit_empty(q.get("container")));
  for (const std::string_view part : q.all("command")) options.command().add(part);
  return out;
}

// Forwards the node's non-upgrade response to the client unchanged.
Task<Result<void>> forward_error(Context* c, http::ResponseStream* reply,
                                 http::Exchange* exchange) {
  SKIFF_CO_TRY(std::string text, co_await reply->read_all(kMaxErrorBytes));
  http::Response response = http::Response::text(reply->status(), std::move(text));
  const std::string_view type = reply->headers().get("Content-Type");
  if (!type.empty()) response.headers.set("Content-Type", std::string(type));
  finish_response(*c, response);
  exchange->respond(std::move(response));
  co_return Result<void>();
}

}  // namespace

Task<Result<Value>> admit_connection(registry::Registry* registry, Context* c) {
  registry::WriteContext context;
  context.user = c->user;
  context.warnings = &c->warnings;
  if (c->audit) c->audit->attach(context);
  SKIFF_CO_TRY(Value options, options_document(*c));
  co_return co_await registry->admit_unstored(registry::Operation::connect, target_of(*c),
                                              std::move(options), std::move(context));
}

Result<KubeletClient::Endpoint> ConnectHandler::endpoint_for(const Context& c,
                                                             const Value& options) const {
  SKIFF_TRY(const registry::ItemPtr item, registry_.get({c.resource, c.info.ns, c.info.name, ""}));
  const api::Ptr<api::corev1::Pod> pod(registry::object_of(item));
  const std::string& sub = c.info.subresource;
  std::string path = "/" + c.info.ns + "/" + c.info.name;
  if (sub == "portforward") {
    path.insert(0, "/portForward");
  } else {
    SKIFF_TRY(const std::string container,
              choose_container(*pod, api::admissionv1::PodExecOptions(options).container()));
    path = "/" + sub + path + "/" + container;
  }
  SKIFF_TRY(KubeletClient::Endpoint kubelet, kubelets_.for_pod(*pod));
  kubelet.url += path + "?" + kubelet_query(options).to_string();
  return kubelet;
}

Task<Result<void>> ConnectHandler::serve(std::unique_ptr<Context>* context, Value options,
                                         http::Exchange* exchange) {
  Context& c = **context;
  const http::Method method = c.request.method;
  if (method != http::Method::get && method != http::Method::post) co_return method_not_allowed();
  SKIFF_CO_TRY(const KubeletClient::Endpoint kubelet, endpoint_for(c, options));
  if (!http::is_upgrade_request(c.request)) {
    co_return Error{Code::bad_request, "Upgrade request required"};
  }
  http::ClientRequest request;
  request.url = kubelet.url;
  request.headers = upgrade_headers(c.request.headers);
  request.headers.add("Audit-ID", c.audit_id);
  auto response = co_await kubelet.client->stream(std::move(request));
  if (!response) {
    co_return Error{Code::internal, "error dialing backend: " + response.error().message};
  }
  SKIFF_CO_CHECK(check_upgrade_status((*response)->status()));
  if ((*response)->status() != 101) co_return co_await forward_error(&c, response->get(), exchange);
  co_return co_await relay_upgrade(env_.clock, context, std::move(*response), exchange);
}

}  // namespace skiff::apiserver
