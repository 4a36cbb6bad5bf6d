#include "service_proxy.hpp"

#include <fmt/format.h>

#include <boost/asio/read_until.hpp>
#include <boost/asio/write.hpp>

#include "skiff/api/views/core.hpp"
#include "skiff/base/text.hpp"
#include "skiff/cli/peer_uid.hpp"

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
        wanted.empty() || wanted == port.name() || wanted == std::to_string(port.port());
    if (!matches || port.protocol().str() != "TCP") continue;
    for (const std::string& text : service.spec().cluster_ips()) {
      boost::system::error_code ec;
      const auto address = asio::ip::make_address_v4(text, ec);
      if (!ec) return tcp::endpoint(address, static_cast<std::uint16_t>(port.port()));
    }
    return unavailable("the Service has no IPv4 cluster IP; use skiff connect");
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

ServiceProxy::ServiceProxy(Env env, InitClient& init_client, uid_t owner)
    : env_(env), init_client_(init_client), owner_(owner), acceptor_(env.executor) {}

Result<void> ServiceProxy::listen(std::uint16_t port) {
  tcp::acceptor acceptor(env_.executor);
  boost::system::error_code ec;
  acceptor.open(tcp::v4(), ec);
  if (!ec) acceptor.set_option(tcp::acceptor::reuse_address(true), ec);
  if (!ec) acceptor.bind({asio::ip::address_v4::loopback(), port}, ec);
  if (!ec) acceptor.listen(tcp::acceptor::max_listen_connections, ec);
  if (ec) return errno_error(ec.value(), "failed to listen on 127.0.0.1:" + std::to_string(port));
  acceptor_ = std::move(acceptor);
  return {};
}

void ServiceProxy::start(TaskGroup& group, client::Client& client) {
  tasks_ = &group;
  client_ = &client;
  group.spawn("Service proxy", accept());
}

void ServiceProxy::close() {
  boost::system::error_code ignored;
  acceptor_.close(ignored);
}

Task<void> ServiceProxy::accept() {
  for (;;) {
    boost::system::error_code ec;
    TcpSocket socket =
        co_await acceptor_.async_accept(asio::redirect_error(asio::use_awaitable, ec));
    if (!acceptor_.is_open()) co_return;
    if (!ec) tasks_->spawn("Service connection", serve(std::move(socket)));
    if (ec) co_await env_.clock->sleep_for(100ms);  // too many open files: some will close
  }
}

Task<void> ServiceProxy::serve(TcpSocket outside) {
  constexpr Duration kTimeout = 30s;
  auto connecting = with_timeout(*env_.clock, kTimeout, "the connection", connect(&outside));
  Result<TcpSocket> inside = co_await std::move(connecting);
  if (!acceptor_.is_open()) co_return;
  if (inside) {
    relay(*tasks_, std::move(outside), std::move(*inside));
    co_return;
  }
  if (inside.error().code == Code::timeout) co_return;  // browsers open connections in advance
  const std::string response = error_response(inside.error());
  boost::system::error_code ignored;
  co_await asio::async_write(outside, asio::buffer(response),
                             asio::redirect_error(asio::use_awaitable, ignored));
}

Task<Result<void>> ServiceProxy::check_peer(const TcpSocket* outside) {
  boost::system::error_code ec;
  const tcp::endpoint peer = outside->remote_endpoint(ec);
  http::ConnectionInfo connection;
  connection.peer_address = peer.address().to_string();
  connection.peer_port = peer.port();
  connection.local_address = "127.0.0.1";
  connection.local_port = outside->local_endpoint(ec).port();
  auto find = [connection] { return cli::peer_uid(connection); };
  const std::optional<uid_t> uid = co_await env_.blocking->run(std::move(find));
  if (uid && (*uid == 0 || *uid == owner_ || *uid == ::geteuid())) co_return Result<void>();
  co_return Error{Code::forbidden, "only the cluster's owner and root can use this port"};
}

Task<Result<TcpSocket>> ServiceProxy::connect(TcpSocket* outside) {
  constexpr std::size_t kMaxHeadBytes = 64 * 1024;
  std::string head;
  boost::system::error_code ec;
  co_await asio::async_read_until(*outside, asio::dynamic_buffer(head, kMaxHeadBytes), "\r\n\r\n",
                                  asio::redirect_error(asio::use_awaitable, ec));
  if (ec) co_return bad_request("expected an HTTP/1 request");
  SKIFF_CO_CHECK(co_await check_peer(outside));
  SKIFF_CO_CHECK(check_requesting_site(head));
  const std::string authority = header_field(head, "Host");
  SKIFF_CO_TRY(const ServiceName name, parse_service_host(authority));
  const client::Ref ref = client::resources::kServices.at(name.service);
  SKIFF_CO_TRY(const client::ObjectPtr service, co_await client_->get(ref));
  SKIFF_CO_TRY(const tcp::endpoint to,
               endpoint_of_service(api::corev1::Service(service->root()), name.port));
  auto connecting = init_client_.connect(to.address().to_string(), to.port());
  SKIFF_CO_TRY(TcpSocket inside, co_await std::move(connecting));
  co_await asio::async_write(inside, asio::buffer(head),
                             asio::redirect_error(asio::use_awaitable, ec));
  if (ec) co_return errno_error(ec.value(), "failed to send the request to the Service");
  co_return std::move(inside);
}

}  // namespace skiff::localcluster
