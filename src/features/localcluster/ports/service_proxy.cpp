#include "ports/service_proxy.hpp"

#include <fmt/format.h>

#include <boost/asio/read_until.hpp>
#include <boost/asio/write.hpp>

#include "ports/owner_ports.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::localcluster {
namespace {

using asio::ip::tcp;

// The value of a field in the header of an HTTP/1 request, in lower case.
std::string header_field(std::string_view head, std::string_view name) {
  for (std::string_view line : split_nonempty(head.substr(0, head.find("\r\n\r\n")), "\r\n")) {
    if (iequals(next_token(line, ':'), name)) return lower(trim(line));
  }
  return "";
}

// A browser runs as the owner, whichever page the request is from.
Result<void> check_requesting_site(std::string_view head) {
  const std::string origin = header_field(head, "Origin");
  const auto url = http::Url::parse(origin);
  const bool is_local = url && (url->host == "localhost" || url->host == "127.0.0.1" ||
                                url->host.ends_with(".localhost"));
  const bool is_embedded = header_field(head, "Sec-Fetch-Site") == "cross-site" &&
                           header_field(head, "Sec-Fetch-Dest") != "document";
  if (is_local || (origin.empty() && !is_embedded)) return {};
  return Error{Code::forbidden, "web pages of other sites cannot use this cluster's Services"};
}

struct ServiceName {
  api::NamespacedName service;
  std::string port;  // may be empty
};

Result<ServiceName> parse_service_host(std::string_view authority) {
  const std::string_view host = next_token(authority, ':');
  const auto labels = split_nonempty<std::string>(host, ".");
  const std::size_t n = labels.size();
  const bool valid = host.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-.") == host.npos;
  if (!valid || !host.ends_with(".svc.localhost") || n < 4 || n > 5) {
    return bad_request("expected the host [PORT.]SERVICE.NAMESPACE.svc.localhost");
  }
  return ServiceName{{labels[n - 3], labels[n - 4]}, n == 5 ? labels[0] : ""};
}

Result<tcp::endpoint> endpoint_of_service(api::corev1::Service service, const std::string& wanted) {
  for (const auto port : service.spec().ports()) {
    const bool matches =
        wanted.empty() || wanted == port.name() || wanted == fmt::to_string(port.port());
    if (!matches || port.protocol().str() != "TCP") continue;
    for (const auto& text : service.spec().cluster_ips()) {
      boost::system::error_code ec;
      const auto address = asio::ip::make_address(std::string(text), ec);
      if (!ec) return tcp::endpoint(address, static_cast<std::uint16_t>(port.port()));
    }
    return unavailable("the Service has no cluster IP; use skiff connect");
  }
  return Error{Code::not_found, "the Service has no such TCP port"};
}

std::string error_response(const Error& error) {
  const int status = error.code == Code::bad_request ? 400
                     : error.code == Code::forbidden ? 403
                     : error.code == Code::not_found ? 404
                                                     : 502;
  return fmt::format(
      "HTTP/1.1 {} {}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n"
      "Connection: close\r\n\r\n{}\n",
      status, http::reason_of(status), error.message.size() + 1, error.message);
}

}  // namespace

// A browser uses one connection for the requests of several sites, so each of them is checked.
struct ServiceProxy::Connection {
  explicit Connection(TcpSocket client)
      : outside(std::move(client)), inside(outside.get_executor()) {}

  // Returns the start of `unsent`, up to and including `delimiter`.
  Task<Result<std::string>> peek_until(const char* delimiter) {
    constexpr std::size_t kMaxHeadBytes = 64 * 1024;
    boost::system::error_code ec;
    const std::size_t size =
        co_await asio::async_read_until(outside, asio::dynamic_buffer(unsent, kMaxHeadBytes),
                                        std::string_view(delimiter), error_into(ec));
    if (ec) co_return bad_request("expected an HTTP/1 request");
    co_return unsent.substr(0, size);
  }

  // Returns false at the end of the client's data.
  Task<bool> has_more() {
    if (!unsent.empty()) co_return true;
    unsent.resize(kRelayBytes);
    boost::system::error_code ec;
    const std::size_t size = co_await outside.async_read_some(asio::buffer(unsent), error_into(ec));
    unsent.resize(size);
    co_return size != 0;
  }

  // Stops early at the end of the client's data.
  Task<void> send(std::uint64_t bytes) {
    while (bytes != 0) {
      if (!co_await has_more()) break;
      const std::size_t size = std::min(clamp_size(bytes), unsent.size());
      boost::system::error_code ignored;  // the Service may respond without reading everything
      co_await asio::async_write(inside, asio::buffer(unsent, size), error_into(ignored));
      unsent.erase(0, size);
      bytes -= size;
    }
  }

  Task<Result<void>> send_chunks() {
    for (bool in_trailers = false;;) {
      SKIFF_CO_TRY(const std::string line, co_await peek_until("\r\n"));
      std::uint32_t size = 0;
      if (!in_trailers &&
          std::from_chars(line.data(), line.data() + line.size(), size, 16).ec != std::errc()) {
        co_return bad_request("expected the size of a chunk");
      }
      in_trailers = size == 0;
      const std::uint64_t bytes = line.size() + std::uint64_t{size} + (in_trailers ? 0 : 2);
      co_await send(bytes);
      if (line == "\r\n") co_return Result<void>();
    }
  }

  Task<Result<void>> send_request() {
    SKIFF_CO_TRY(const std::string head, co_await peek_until("\r\n\r\n"));
    SKIFF_CO_CHECK(check_requesting_site(head));
    if (header_field(head, "Host") != authority)
      co_return bad_request("this connection was made for another host");
    asks_for_upgrade = !header_field(head, "Upgrade").empty();
    response_start.clear();
    co_await send(head.size());
    if (!header_field(head, "Transfer-Encoding").empty()) co_return co_await send_chunks();
    const auto length = parse_integer<std::uint64_t>(header_field(head, "Content-Length"));
    if (length) co_await send(*length);
    co_return Result<void>();
  }

  // Returns only after it has set `result` to an error. Otherwise the Service ends the connection.
  Task<void> send_requests(Executor executor) {
    for (;;) {
      if (!co_await has_more()) break;
      if (asks_for_upgrade && response_start == kSwitchingProtocols) {
        co_await send(unsent.size());
        continue;
      }
      Result<void> sent = co_await send_request();
      if (sent) continue;
      co_await yield();  // a cancelled read is not the client's error
      result = std::move(sent);
      co_return;
    }
    boost::system::error_code ignored;
    inside.shutdown(tcp::socket::shutdown_send, ignored);
    Signal never(executor);
    co_await never.wait();
  }

  Task<void> return_responses() {
    std::string buffer(kRelayBytes, '\0');
    for (boost::system::error_code ec; !ec;) {
      const std::size_t size =
          co_await inside.async_read_some(asio::buffer(buffer), error_into(ec));
      if (ec) break;
      response_start.append(buffer, 0,
                            std::min(size, kSwitchingProtocols.size() - response_start.size()));
      co_await asio::async_write(outside, asio::buffer(buffer, size), error_into(ec));
    }
  }

  static constexpr std::size_t kRelayBytes = 32 * 1024;
  static constexpr std::string_view kSwitchingProtocols = "HTTP/1.1 101";

  TcpSocket outside, inside;
  std::string authority;          // of the first request
  std::string unsent;             // read from the client
  bool asks_for_upgrade = false;  // the latest request
  std::string response_start;     // of the response to it
  Result<void> result;
};

ServiceProxy::ServiceProxy(Env env, InitClient& init_client, uid_t owner)
    : env_(env), init_client_(init_client), owner_(env, owner) {}

void ServiceProxy::listen(HostSockets sockets) {
  acceptors_.emplace_back(env_.executor, tcp::v4(), sockets.ipv4.release());
  if (sockets.ipv6) acceptors_.emplace_back(env_.executor, tcp::v6(), sockets.ipv6.release());
}

void ServiceProxy::start(TaskGroup& group, client::Client& client) {
  tasks_ = &group;
  client_ = &client;
  for (tcp::acceptor& acceptor : acceptors_) group.spawn("Service proxy", accept(&acceptor));
}

void ServiceProxy::close() {
  boost::system::error_code ignored;
  for (tcp::acceptor& acceptor : acceptors_) acceptor.close(ignored);
}

Task<void> ServiceProxy::accept(tcp::acceptor* acceptor) {
  for (;;) {
    boost::system::error_code ec;
    TcpSocket socket = co_await acceptor->async_accept(error_into(ec));
    if (!acceptor->is_open()) co_return;
    if (!ec) tasks_->spawn("Service connection", serve(std::move(socket)));
    if (ec) co_await env_.clock->sleep_for(100ms);  // too many open files: some will close
  }
}

Task<void> ServiceProxy::serve(TcpSocket outside) {
  constexpr Duration kTimeout = 30s;
  Connection c(std::move(outside));
  c.result = co_await with_timeout(*env_.clock, kTimeout, "the connection", connect(&c));
  boost::system::error_code ignored;
  if (c.result) {
    c.inside.set_option(tcp::no_delay(true), ignored);
    c.outside.set_option(tcp::no_delay(true), ignored);
    co_await race(c.send_requests(env_.executor), c.return_responses());
  }
  // Browsers open connections in advance.
  if (c.result || c.result.error().code == Code::timeout) co_return;
  const std::string response = error_response(c.result.error());
  co_await asio::async_write(c.outside, asio::buffer(response), error_into(ignored));
}

Task<Result<void>> ServiceProxy::check_peer(const TcpSocket* outside) {
  boost::system::error_code ec;
  const tcp::endpoint peer = outside->remote_endpoint(ec);
  http::ConnectionInfo connection;
  connection.peer_address = peer.address().to_string();
  connection.peer_port = peer.port();
  connection.local_address = outside->local_endpoint(ec).address().to_string();
  connection.local_port = outside->local_endpoint(ec).port();
  co_return co_await owner_.check(std::move(connection));
}

Task<Result<void>> ServiceProxy::connect(Connection* connection) {
  SKIFF_CO_TRY(const std::string head, co_await connection->peek_until("\r\n\r\n"));
  SKIFF_CO_CHECK(co_await check_peer(&connection->outside));
  SKIFF_CO_CHECK(check_requesting_site(head));
  connection->authority = header_field(head, "Host");
  SKIFF_CO_TRY(const ServiceName name, parse_service_host(connection->authority));
  const client::Ref ref = client::resources::kServices.at(name.service);
  SKIFF_CO_TRY(const client::ObjectPtr service, co_await client_->get(ref));
  SKIFF_CO_TRY(const tcp::endpoint to,
               endpoint_of_service(api::corev1::Service(service->root()), name.port));
  SKIFF_CO_TRY(connection->inside,
               co_await init_client_.connect(to.address().to_string(), to.port()));
  co_return Result<void>();
}

}  // namespace skiff::localcluster
