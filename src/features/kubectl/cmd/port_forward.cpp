// kubectl port-forward: forwards local ports to a pod, with one WebSocket per connection.
#include <boost/asio/write.hpp>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/features/kubectl/port_forward.hpp"
#include "skiff/lib/base/print.hpp"
#include "streams.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Value;
using asio::ip::tcp;

constexpr int kData = 0;
constexpr int kErrors = 1;

// Of the pod's data to the local client.
enum class Delivery : std::uint8_t { idle, under_way, recent };

struct PortMapping {
  std::uint16_t local = 0;
  std::uint16_t remote = 0;
};

// Resolves a port number or name to a container port, through the Service's targetPort if any.
Result<std::uint16_t> find_port(const std::string& text, corev1::Pod pod, corev1::Service service) {
  std::string target_port = text;
  for (const auto port : service.spec().ports()) {
    if (fmt::to_string(port.port()) != text && port.name() != text) continue;
    const Value& target = port.target_port();
    target_port =
        target.is_string() ? target.as_string() : fmt::to_string(target.as_int(port.port()));
  }
  if (const auto number = cmdutil::kPortNumber(target_port)) return *number;
  for (const auto container : pod.spec().containers()) {
    for (const auto port : container.ports()) {
      if (port.name() == target_port) return static_cast<std::uint16_t>(port.container_port());
    }
  }
  return bad_request("invalid port format '" + text + "'");
}

Result<PortMapping> parse_port_mapping(const std::string& text, corev1::Pod pod,
                                       corev1::Service service) {
  const std::size_t colon = text.find(':');
  PortMapping mapping;
  SKIFF_TRY(mapping.remote,
            find_port(text.substr(colon == std::string::npos ? 0 : colon + 1), pod, service));
  const std::string local = text.substr(0, colon);
  const bool numeric = !local.empty() && local.find_first_not_of("0123456789") == std::string::npos;
  if (numeric) {
    const auto number = parse_integer<std::uint16_t>(local);
    if (!number) return bad_request(fmt::format("invalid port format '{}'", text));
    mapping.local = *number;
  } else if (colon != 0) {
    mapping.local = mapping.remote;
  }
  return mapping;
}

Task<void> send_data(http::Channels* channels, tcp::socket* socket) {
  std::string buffer(32 * 1024, '\0');
  boost::system::error_code ec;
  for (;;) {
    const std::size_t n = co_await socket->async_read_some(asio::buffer(buffer), error_into(ec));
    if (ec || !co_await channels->write(kData, buffer.substr(0, n))) co_return;
  }
}

// The protocol has no half-close, and a client that has ended its request may still be reading.
Task<void> send_and_linger(Clock* clock, http::Channels* channels, tcp::socket* socket,
                           Delivery* delivery) {
  co_await send_data(channels, socket);
  do {
    if (*delivery == Delivery::recent) *delivery = Delivery::idle;
    co_await clock->sleep_for(10s);
  } while (*delivery != Delivery::idle);
}

Task<void> receive_data(http::Channels* channels, tcp::socket* socket, Delivery* delivery) {
  std::size_t prefix_bytes[2] = {2, 2};  // each channel begins with the port's number
  for (;;) {
    auto chunk = co_await channels->next();
    if (!chunk || chunk->channel > kErrors) break;
    std::string& bytes = chunk->bytes;
    std::size_t& remaining = prefix_bytes[chunk->channel];
    const std::size_t skipped = std::min(remaining, bytes.size());
    remaining -= skipped;
    bytes.erase(0, skipped);
    if (bytes.empty()) continue;
    if (chunk->channel == kErrors) {
      print_err("error forwarding: {}\n", bytes);
      break;
    }
    boost::system::error_code ec;
    *delivery = Delivery::under_way;
    co_await asio::async_write(*socket, asio::buffer(bytes), error_into(ec));
    *delivery = Delivery::recent;
    if (ec) break;
  }
}

Task<void> relay_socket(Clock* clock, http::Channels* channels, tcp::socket socket) {
  Delivery delivery = Delivery::idle;
  co_await race(send_and_linger(clock, channels, &socket, &delivery),
                receive_data(channels, &socket, &delivery));
}

Task<void> forward(Session* s, std::string path, tcp::socket socket) {
  auto opened = co_await open_channels(s, std::move(path), "v4.channel.k8s.io");
  if (!opened) {
    print_err("error: {}\n", opened.error().message);
    co_return;
  }
  co_await relay_socket(s->env.clock, opened->get(), std::move(socket));
}

Task<void> accept(Session* s, tcp::acceptor* acceptor, PortMapping mapping, std::string path,
                  TaskGroup* connections) {
  for (;;) {
    tcp::socket socket = co_await acceptor->async_accept(asio::use_awaitable);
    print_out("Handling connection for {}\n", static_cast<unsigned>(mapping.local));
    connections->spawn("connection", forward(s, path, std::move(socket)));
  }
}

Task<Result<client::ObjectPtr>> ready_pod_of(Session* s, client::ObjectPtr service) {
  const Value& selector = api::corev1::Service(service->root()).spec().selector().json();
  if (selector.empty()) co_return bad_request("Service " + service->name() + " has no selector");
  client::ListOptions options;
  options.label_selector = api::LabelSelector::from_map(selector).to_string();
  const client::Ref ref = client::resources::kPods.in(service->ns());
  SKIFF_CO_TRY(const auto pods, co_await s->client.list(ref, options));
  for (const client::ObjectPtr& pod : pods.items) {
    if (api::is_ready(pod->root()) && !pod->deleting()) co_return pod;
  }
  co_return unavailable("Service " + service->name() + " has no ready pod");
}

Task<Result<std::unique_ptr<http::Channels>>> connect_to_target(Session* s, ForwardTarget target) {
  const client::Ref& collection =
      target.service ? client::resources::kServices : client::resources::kPods;
  const client::Ref ref = collection.at(target.ns, target.name);
  SKIFF_CO_TRY(client::ObjectPtr pod, co_await s->client.get(ref));
  api::Ptr<corev1::Service> service;
  if (target.service) {
    service = api::Ptr<corev1::Service>(pod);
    SKIFF_CO_TRY(pod, co_await ready_pod_of(s, pod));
  }
  SKIFF_CO_TRY(const std::uint16_t port,
               find_port(fmt::to_string(target.port), corev1::Pod(pod->root()), *service));
  const client::Ref stream = client::resources::kPods.at(pod->key()).sub("portforward");
  co_return co_await open_channels(s, fmt::format("{}?ports={}", client::path_of(stream), port),
                                   "v4.channel.k8s.io");
}

}  // namespace

Task<Result<void>> check_forward(Env env, client::ClusterAccess access, ForwardTarget target) {
  Session session(env, std::move(access), Request());
  SKIFF_CO_CHECK(co_await connect_to_target(&session, target));
  co_return Result<void>();
}

Task<Result<void>> forward_connection(Env env, client::ClusterAccess access, ForwardTarget target,
                                      tcp::socket socket) {
  Session session(env, std::move(access), Request());
  SKIFF_CO_TRY(const auto channels, co_await connect_to_target(&session, target));
  co_await relay_socket(env.clock, channels.get(), std::move(socket));
  co_return Result<void>();
}

Task<Result<int>> run_port_forward(Session* s) {
  std::vector<std::string> arguments = s->request.arguments;
  if (arguments.size() < 2) {
    co_return bad_request("TYPE/NAME and list of ports are required for port-forward");
  }
  const std::string target = arguments[0];
  SKIFF_CO_TRY(const std::string pod, co_await find_pod(s, target));
  SKIFF_CO_TRY(const auto object, co_await s->client.get(client::resources::kPods.at(s->ns, pod)));
  api::Ptr<corev1::Service> service;
  if (target.starts_with("svc/") || target.starts_with("service/") ||
      target.starts_with("services/")) {
    const std::string name = target.substr(target.find('/') + 1);
    SKIFF_CO_TRY(const auto found,
                 co_await s->client.get(client::resources::kServices.at(s->ns, name)));
    service = api::Ptr<corev1::Service>(found);
  }
  std::vector<std::unique_ptr<tcp::acceptor>> acceptors;
  TaskGroup tasks(s->env.executor);
  TaskGroup connections(s->env.executor);
  const std::string& requested = s->request.options.address;
  const std::string address =
      requested.empty() || requested == "localhost" ? "127.0.0.1" : requested;
  Result<void> result;
  for (std::size_t i = 1; i < arguments.size() && result; ++i) {
    auto mapping = parse_port_mapping(arguments[i], corev1::Pod(object->root()), *service);
    if (!mapping) {
      result = mapping.error();
      break;
    }
    auto acceptor = std::make_unique<tcp::acceptor>(s->env.executor);
    boost::system::error_code ec;
    const tcp::endpoint endpoint(asio::ip::make_address(address, ec), mapping->local);
    if (!ec) acceptor->open(endpoint.protocol(), ec);
    if (!ec) acceptor->set_option(tcp::acceptor::reuse_address(true), ec);
    if (!ec) acceptor->bind(endpoint, ec);
    if (!ec) acceptor->listen(tcp::acceptor::max_listen_connections, ec);
    if (ec) {
      result = errno_error(ec.value(), fmt::format("unable to listen on port {}", mapping->local));
      break;
    }
    mapping->local = acceptor->local_endpoint().port();
    print_out("Forwarding from {}:{} -> {}\n", address, static_cast<unsigned>(mapping->local),
              static_cast<unsigned>(mapping->remote));
    const client::Ref ref = client::resources::kPods.at(s->ns, pod).sub("portforward");
    const std::string path = fmt::format("{}?ports={}", client::path_of(ref), mapping->remote);
    tasks.spawn("port", accept(s, acceptor.get(), *mapping, path, &connections));
    acceptors.push_back(std::move(acceptor));
  }
  if (!result) tasks.cancel();
  co_await tasks.join();
  co_await connections.cancel_and_join();
  if (!result) co_return result.error();
  co_return 0;
}

}  // namespace skiff::kubectl
