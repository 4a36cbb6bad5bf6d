#include "proxy/proxy.hpp"

#include <boost/asio/ip/address.hpp>

#include "proxy/bodies.hpp"
#include "proxy/headers.hpp"
#include "proxy/upgrade.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/views/admission.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/addresses.hpp"
#include "skiff/lib/http/websocket.hpp"

namespace skiff::apiserver {

namespace corev1 = api::corev1;

namespace {

// Time to the first response byte. It is long to allow long polling.
constexpr Duration kTimeout = 1h;

// "NAME", "NAME:PORT" or "SCHEME:NAME:PORT".
struct ProxyTarget {
  std::string scheme = "http";
  std::string name;
  std::string port;

  static Result<ProxyTarget> parse(const std::string& text, std::string_view kind) {
    const std::vector<std::string_view> parts = split(text, ':');
    ProxyTarget out;
    if (parts.size() == 3 && !parts[0].empty()) out.scheme = parts[0];
    out.name = parts[parts.size() == 3 ? 1 : 0];
    if (parts.size() > 1) out.port = parts.back();
    const bool known = out.scheme == "http" || out.scheme == "https";
    if (parts.size() > 3 || out.name.empty() || !known) {
      return Error{Code::bad_request, "invalid " + std::string(kind) + " request \"" + text + "\""};
    }
    return out;
  }
  std::string url(const std::string& address) const {
    return scheme + "://" + bracket_host(address) + (port.empty() ? "" : ":") + port;
  }
};

// Returns the URL for reaching a pod on `node`.
std::string url_of(const KubeletClient& kubelets, const ProxyTarget& to, const std::string& address,
                   const std::string& node) {
  const std::string port = !to.port.empty() ? to.port : to.scheme == "https" ? "443" : "80";
  const std::string tunnel = kubelets.tunnel_endpoint(node, address + ":" + port);
  return tunnel.empty() ? to.url(address) : to.scheme + "://" + tunnel;
}

// Rejects proxy targets that should be reachable only from this host.
Result<void> check_address(const std::string& text) {
  if (!http::is_allowed_destination(text)) return Error{Code::bad_request, "address not allowed"};
  return {};
}

// Anything but a number could continue the URL, as in "80@localhost".
Result<void> check_port(const std::string& text) {
  if (text.empty() || parse_integer<std::uint16_t>(text)) return {};
  return Error{Code::bad_request, "invalid port \"" + text + "\": expected a number"};
}

// How many bytes of the request's target lead up to the end of "/proxy". The target is taken as it
// was sent: decoding it would change what the backend sees.
std::size_t prefix_length(std::string_view target, const RequestInfo& info) {
  int segments = (info.group.empty() ? 2 : 3) + (info.ns.empty() ? 3 : 5);
  std::size_t at = 0;
  while (segments > 0 && at < target.size()) {
    at = std::min(target.find_first_not_of('/', at), target.size());
    at = std::min(target.find('/', at), target.size());
    --segments;
  }
  return std::min({at, target.find('?'), target.size()});
}

// The backend's path and query. The client's encoding stays unless admission has changed the path.
std::string admitted_target(const Context& c, std::string_view path) {
  std::string target = c.request.target.substr(prefix_length(c.request.target, c.info));
  if (const auto sent = proxied_path(c); sent && *sent == path) return target;
  return target.replace(0, target.find('?'), http::percent_encode(path, "/"));
}

}  // namespace

Result<std::string> proxied_path(const Context& c) {
  std::string_view target = c.request.target;
  target.remove_prefix(prefix_length(target, c.info));
  return http::percent_decode(target.substr(0, target.find_first_of("?#")));
}

Result<std::string> ProxyHandler::pod_url(const Context& c) const {
  SKIFF_TRY(ProxyTarget to, ProxyTarget::parse(c.info.name, "pod"));
  SKIFF_TRY(const registry::ItemPtr item, registry_.get({c.resource, c.info.ns, to.name, ""}));
  const api::Ptr<corev1::Pod> pod(registry::object_of(item));
  if (api::is_pod_terminal(*pod))
    return bad_request("the pod has ended, and another pod may have its address");
  const auto serving = pod->spec().containers().find_if([](auto c) { return !c.ports().empty(); });
  if (to.port.empty() && serving.is_set())
    to.port = fmt::to_string(serving.ports()[0].container_port());
  const auto& address = pod->status().pod_ip();
  SKIFF_CHECK(check_address(address));
  SKIFF_CHECK(check_port(to.port));
  return url_of(kubelets_, to, address, pod->spec().node_name());
}

// Users can write Endpoints, so proxy only to addresses of pods in the same namespace.
bool ProxyHandler::is_pod_address(const std::string& ns, corev1::EndpointAddress address) const {
  const corev1::ObjectReference target = address.target_ref();
  if (target.namespace_() != ns) return false;
  const auto item = registry_.get({api::find_resource("", "v1", "pods"), ns, target.name(), ""});
  if (!item) return false;
  const api::Ptr<corev1::Pod> pod(registry::object_of(*item));
  if (api::is_pod_terminal(*pod)) return false;
  return std::ranges::any_of(pod->status().pod_ips(),
                             [&](auto ip) { return ip.ip() == address.ip(); });
}

Result<std::string> ProxyHandler::service_url(const Context& c) const {
  SKIFF_TRY(ProxyTarget to, ProxyTarget::parse(c.info.name, "service"));
  const auto unavailable = [](const std::string& what, const std::string& name) {
    return Error{Code::unavailable, what + " for service \"" + name + "\""};
  };
  if (const auto number = parse_integer(to.port)) {
    SKIFF_TRY(const registry::ItemPtr item, registry_.get({c.resource, c.info.ns, to.name, ""}));
    const api::Ptr<corev1::Service> service(registry::object_of(item));
    const auto port = service->spec().ports().find_if([&](auto p) { return p.port() == *number; });
    if (!port.is_set()) return unavailable("no service port " + to.port + " found", to.name);
    to.port = port.name();
  }
  SKIFF_TRY(const registry::ItemPtr item,
            registry_.get({api::find_resource("", "v1", "endpoints"), c.info.ns, to.name, ""}));
  const api::Ptr<corev1::Endpoints> endpoints(registry::object_of(item));
  for (const auto subset : endpoints->subsets()) {
    const auto addresses = subset.addresses();
    for (const auto port : subset.ports()) {
      if (port.name() != to.port || addresses.empty()) continue;
      const std::size_t first = env_.random->below(addresses.size());
      for (std::size_t i = 0; i < addresses.size(); ++i) {
        const auto address = addresses[(first + i) % addresses.size()];
        if (!is_pod_address(c.info.ns, address)) continue;
        SKIFF_CHECK(check_address(address.ip()));
        to.port = fmt::to_string(port.port());
        return url_of(kubelets_, to, address.ip(), address.node_name());
      }
    }
  }
  return unavailable("no endpoints available", c.info.name);
}

Result<std::string> ProxyHandler::node_url(const Context& c,
                                           std::shared_ptr<http::Client>* kubelet) {
  SKIFF_TRY(const ProxyTarget to, ProxyTarget::parse(c.info.name, "node"));
  SKIFF_TRY(const registry::ItemPtr item, registry_.get({c.resource, "", to.name, ""}));
  const api::Ptr<corev1::Node> node(registry::object_of(item));
  if (to.port.empty() || to.port == fmt::to_string(kubelet_port(*node))) {
    SKIFF_TRY(const KubeletClient::Endpoint endpoint, kubelets_.for_node(to.name));
    *kubelet = endpoint.client;
    return endpoint.url;
  }
  SKIFF_TRY(const std::string address, node_address(*node));
  SKIFF_CHECK(check_address(address));
  SKIFF_CHECK(check_port(to.port));
  return to.url(address);
}

// Pods present self-signed certificates, and an idle connection may lead to a pod that is gone.
http::Client& ProxyHandler::pod_client() {
  if (!pod_client_) {
    http::ClientOptions options;
    options.tls.insecure_skip_verify = true;
    options.max_idle_per_host = 0;
    options.max_header_bytes = 64 * 1024;  // see TenantRequests
    pod_client_ = std::make_unique<http::Client>(env_, std::move(options));
  }
  return *pod_client_;
}

Task<Result<void>> ProxyHandler::serve(std::unique_ptr<Context>* context, api::Value options,
                                       http::Exchange* exchange) {
  if (kubelets_.isolated()) co_return isolation_error();
  Context& c = **context;
  std::shared_ptr<http::Client> kubelet;
  Result<std::string> base = c.resource->is("", "nodes")      ? node_url(c, &kubelet)
                             : c.resource->is("", "services") ? service_url(c)
                                                              : pod_url(c);
  if (!base) co_return base.error();
  http::Client* client = kubelet ? kubelet.get() : &pod_client();
  const std::string_view target = c.request.target;
  const std::size_t length = prefix_length(target, c.info);
  std::string rest = admitted_target(c, api::admissionv1::PodProxyOptions(options).path());
  const http::Method method = c.request.method;
  const bool upgrade = http::is_upgrade_request(c.request);
  ProxyLocation location;
  location.prefix = target.substr(0, length);
  location.backend = base->substr(base->find("://") + 3);
  location.host = c.request.headers.get("Host");
  location.ns = c.info.ns;
  if (!rest.starts_with('/')) {
    rest.insert(0, "/");
    // Relative links only work below a path that ends with a slash.
    if (!upgrade && (method == http::Method::get || method == http::Method::head)) {
      http::Response moved = http::Response::text(301, "");
      moved.headers.add("Location", location.prefix + rest);
      finish_response(c, moved);
      exchange->respond(std::move(moved));
      co_return Result<void>();
    }
  }
  http::ClientRequest request;
  request.method = method;
  request.url = *base + rest;
  request.headers = forwarded_request_headers(c);
  request.headers.erase("Accept-Encoding");  // links in compressed pages could not be changed
  request.headers.set("Audit-ID", c.audit_id);
  request.headers.add("X-Forwarded-Uri", location.prefix + rest.substr(0, rest.find('?')));
  const MakeResponseHeader make_header = [&](const http::ResponseStream& response) {
    http::Response head = forwarded_response_headers(response);
    if (const std::string* moved = head.headers.find("Location")) {
      head.headers.set("Location", rewrite_url(*moved, location));
    }
    finish_response(c, head);
    return head;
  };
  const auto* body = dynamic_cast<http::BodyReader*>(exchange);
  if (body != nullptr && body->body_follows()) {
    const std::string_view length = c.request.headers.get("Content-Length");
    if (!length.empty()) request.headers.add("Content-Length", std::string(length));
    co_return co_await forward_upload(env_.executor, client, std::move(request), make_header,
                                      location, exchange);
  }
  request.body = std::move(c.request.body);
  request.timeout = kTimeout;
  auto response = co_await client->stream(std::move(request));
  if (!response) {
    co_return Error{Code::unavailable,
                    "error trying to reach service: " + response.error().message};
  }
  if (upgrade) SKIFF_CO_CHECK(check_upgrade_status((*response)->status()));
  if ((*response)->status() == 101) {
    co_return co_await relay_upgrade(env_.clock, context, std::move(*response), exchange);
  }
  http::Response head = make_header(**response);
  co_return co_await send_response(response->get(), std::move(head), std::move(location), exchange);
}

bool streams_request_body(const http::Request& header) {
  if (header.path.find("/proxy") == std::string::npos) return false;
  const RequestInfo info = parse_request(header);
  return info.subresource == "proxy" && info.group.empty() && !http::is_upgrade_request(header);
}

}  // namespace skiff::apiserver
