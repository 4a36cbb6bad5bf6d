// kubectl port-forward: forwards local ports to a pod, with one WebSocket per connection.
#include <boost/asio/ip/v6_only.hpp>
#include <boost/asio/signal_set.hpp>
#include <boost/asio/write.hpp>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/features/kubectl/port_forward.hpp"
#include "skiff/lib/base/ip_address.hpp"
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

corev1::ServicePort find_service_port(const std::string& text, corev1::Service service) {
  return service.spec().ports().find_if([&](corev1::ServicePort port) {
    return !text.empty() && port.protocol().str() != "UDP" &&
           (fmt::to_string(port.port()) == text || port.name() == text);
  });
}

// Resolves a port number or name to a container port, through the Service's targetPort if any.
Result<std::uint16_t> find_port(const std::string& text, corev1::Pod pod, corev1::Service service) {
  std::string target_port = text;
  if (service.is_set()) {
    const auto port = find_service_port(text, service);
    if (!port.is_set())
      return bad_request(fmt::format("Service {} has no TCP port {}", service.name(), text));
    const Value& target = port.target_port();
    target_port =
        target.is_string() ? target.as_string() : fmt::to_string(target.as_int(port.port()));
  }
  bool is_udp = false;
  for (const auto container : all_containers_of(pod)) {
    for (const auto port : container.ports()) {
      if (target_port.empty() ||
          (port.name() != target_port && fmt::to_string(port.container_port()) != target_port))
        continue;
      if (port.protocol().str() != "UDP") return static_cast<std::uint16_t>(port.container_port());
      is_udp = !service.is_set();
    }
  }
  if (is_udp) return bad_request("UDP protocol is not supported for " + text);
  if (const auto number = cmdutil::kPortNumber(target_port)) return *number;
  return bad_request("invalid port format '" + text + "'");
}

Result<PortMapping> parse_port_mapping(const std::string& text, corev1::Pod pod,
                                       corev1::Service service) {
  const std::size_t colon = text.find(':');
  PortMapping mapping;
  SKIFF_TRY(mapping.remote,
            find_port(text.substr(colon == std::string::npos ? 0 : colon + 1), pod, service));
  const std::string local = text.substr(0, colon);
  if (const auto number = parse_integer<std::uint16_t>(local)) {
    mapping.local = *number;
  } else if (colon == std::string::npos) {
    mapping.local = service.is_set()
                        ? static_cast<std::uint16_t>(find_service_port(text, service).port())
                        : mapping.remote;
  } else if (colon != 0) {
    return bad_request(fmt::format("invalid port format '{}'", text));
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

// Fails with what the node reports about the pod's port.
Task<Result<void>> receive_data(http::Channels* channels, tcp::socket* socket, Delivery* delivery) {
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
    if (chunk->channel == kErrors) co_return unavailable(bytes);
    boost::system::error_code ec;
    *delivery = Delivery::under_way;
    co_await asio::async_write(*socket, asio::buffer(bytes), error_into(ec));
    *delivery = Delivery::recent;
    if (ec) break;
  }
  co_return Result<void>();
}

Task<Result<void>> relay_socket(Clock* clock, http::Channels* channels, tcp::socket socket) {
  Delivery delivery = Delivery::idle;
  const auto received = co_await race_for(receive_data(channels, &socket, &delivery),
                                          send_and_linger(clock, channels, &socket, &delivery));
  co_return received.value_or(Result<void>());
}

// Like kubectl, it ends at the first failure, so that a script can start it again.
class PortForwarder {
 public:
  PortForwarder(Session* session, const PodPtr& pod)
      : session_(session),
        path_(client::path_of(
            client::resources::kPods.at(pod->ns(), pod->name()).sub("portforward"))),
        tasks_(session->env.executor) {}

  // Succeeds only after Ctrl-C.
  Task<Result<void>> run(std::vector<PortMapping> mappings,
                         std::vector<asio::ip::address> addresses) {
    SKIFF_CO_TRY(auto idle, co_await open_idle_connection());
    asio::signal_set interrupt(session_->env.executor, SIGINT);
    for (const PortMapping mapping : mappings) listen(mapping, addresses);
    if (tasks_.size() == 0) co_return unavailable("unable to listen on any of the requested ports");
    spawn(monitor(std::move(idle)));
    spawn(stop_on(&interrupt));
    co_await tasks_.join();
    co_return outcome_.value_or(Result<void>());
  }

 private:
  void stop(Result<void> outcome) {
    if (!outcome_) outcome_ = std::move(outcome);
    tasks_.cancel();
  }
  Task<void> stop_on_failure(Task<Result<void>> task) {
    if (outcome_) co_return;
    if (const Result<void> result = co_await std::move(task); !result) stop(result);
  }
  void spawn(Task<Result<void>> task) { tasks_.spawn("forward", stop_on_failure(std::move(task))); }

  Task<Result<void>> stop_on(asio::signal_set* signals) {
    co_await signals->async_wait(asio::use_awaitable);
    stop({});
    co_return Result<void>();
  }

  // This protocol reaches the node without connecting to a port of the pod.
  Task<Result<std::unique_ptr<http::Channels>>> open_idle_connection() {
    return open_channels(session_, path_, "SPDY/3.1+portforward.k8s.io");
  }

  // The node closes an idle connection after some hours, so only a failure to open another counts.
  Task<Result<void>> monitor(std::unique_ptr<http::Channels> idle) {
    for (;;) {
      const TimePoint next_attempt = session_->env.clock->now() + 1s;
      while (co_await idle->next()) {
      }
      co_await session_->env.clock->sleep_until(next_attempt);
      SKIFF_CO_TRY(idle, annotate(co_await open_idle_connection(), kLost));
    }
  }

  void listen(PortMapping mapping, const std::vector<asio::ip::address>& addresses) {
    for (const asio::ip::address& address : addresses) {
      tcp::acceptor acceptor(session_->env.executor);
      boost::system::error_code ec;
      const tcp::endpoint endpoint(address, mapping.local);
      acceptor.open(endpoint.protocol(), ec);
      if (!ec) acceptor.set_option(tcp::acceptor::reuse_address(true), ec);
      if (!ec && address.is_v6()) acceptor.set_option(asio::ip::v6_only(true), ec);
      if (!ec) acceptor.bind(endpoint, ec);
      if (!ec) acceptor.listen(tcp::acceptor::max_listen_connections, ec);
      if (!ec) mapping.local = acceptor.local_endpoint().port();
      const std::string local = join_host_port(address.to_string(), mapping.local);
      const bool lacks_ipv6 =
          address.is_loopback() && (ec.value() == EAFNOSUPPORT || ec.value() == EADDRNOTAVAIL);
      if (ec && !lacks_ipv6) print_err("Unable to listen on {}: {}\n", local, ec.message());
      if (ec) continue;
      print_out("Forwarding from {} -> {}\n", local, mapping.remote);
      spawn(accept(std::move(acceptor), mapping));
    }
  }

  Task<Result<void>> accept(tcp::acceptor acceptor, PortMapping mapping) {
    for (;;) {
      boost::system::error_code ec;
      tcp::socket socket = co_await acceptor.async_accept(error_into(ec));
      if (ec) co_return unavailable("failed to accept a connection: " + ec.message());
      print_out("Handling connection for {}\n", mapping.local);
      spawn(forward(std::move(socket), mapping.remote));
    }
  }

  Task<Result<void>> forward(tcp::socket socket, std::uint16_t port) {
    const std::string path = fmt::format("{}?ports={}", path_, port);
    SKIFF_CO_TRY(const auto channels,
                 annotate(co_await open_channels(session_, path, "v4.channel.k8s.io"), kLost));
    co_return annotate(
        co_await relay_socket(session_->env.clock, channels.get(), std::move(socket)), kLost);
  }

  static constexpr const char* kLost = "lost connection to pod";
  Session* session_;
  std::string path_;
  std::optional<Result<void>> outcome_;
  TaskGroup tasks_;
};

Result<std::vector<asio::ip::address>> parse_listen_addresses(std::string_view list) {
  std::vector<asio::ip::address> out;
  for (const std::string_view text : split(list.empty() ? "localhost" : list, ',')) {
    if (text == "localhost") {
      out.insert(out.end(), {asio::ip::address_v4::loopback(), asio::ip::address_v6::loopback()});
      continue;
    }
    boost::system::error_code ec;
    out.push_back(asio::ip::make_address(text, ec));
    if (ec) return bad_request(fmt::format("{} is not a valid IP", text));
  }
  return out;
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
  co_return co_await relay_socket(env.clock, channels.get(), std::move(socket));
}

Task<Result<int>> run_port_forward(Session* s) {
  std::vector<std::string> arguments = s->request.arguments;
  if (arguments.size() < 2) {
    co_return bad_request("TYPE/NAME and list of ports are required for port-forward");
  }
  SKIFF_CO_TRY(const auto addresses, parse_listen_addresses(s->request.options.address));
  SKIFF_CO_TRY(const FoundPod found, co_await find_pod(s, arguments[0]));
  const api::Ptr<corev1::Service> service(found.named->kind() == "Service" ? found.named
                                                                           : client::ObjectPtr());
  std::vector<PortMapping> mappings;
  for (const std::string& text : std::span(arguments).subspan(1)) {
    SKIFF_CO_TRY(const PortMapping mapping, parse_port_mapping(text, *found.pod, *service));
    mappings.push_back(mapping);
  }
  if (const auto phase = found.pod->status().phase(); phase != "Running") {
    co_return bad_request(
        fmt::format("unable to forward port because pod is not running. Current status={}", phase));
  }
  PortForwarder forwarder(s, found.pod);
  SKIFF_CO_CHECK(co_await forwarder.run(mappings, addresses));
  co_return 0;
}

}  // namespace skiff::kubectl
