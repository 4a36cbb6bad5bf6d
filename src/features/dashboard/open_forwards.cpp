#include "open_forwards.hpp"

#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::dashboard {
namespace {

constexpr std::size_t kMaxForwards = 16;
constexpr std::size_t kMaxForwardedConnections = 64;  // for each forward

}  // namespace

PortForwards::PortForwards(Env env, client::HttpClient* client) : env_(env), client_(client) {}

Task<Result<void>> PortForwards::open(kubectl::ForwardTarget target) {
  SKIFF_CO_CHECK(co_await kubectl::check_forward(env_, client_->access(), target));
  if (forwards_.contains(target)) co_return Result<void>();
  if (forwards_.size() >= kMaxForwards) {
    co_return bad_request(fmt::format(
        "failed to forward the port: {} forwards are open; stop one of them", kMaxForwards));
  }
  constexpr std::uint32_t kFirstAddress = 0x7f01'0000;  // 127.1.0.0
  constexpr std::uint32_t kAddressCount = 0x00fe'0000;
  const asio::ip::address_v4 address(kFirstAddress +
                                     static_cast<std::uint32_t>(env_.random->below(kAddressCount)));
  auto forward = std::make_unique<Forward>(env_.executor);
  asio::ip::tcp::acceptor& acceptor = forward->acceptor;
  boost::system::error_code ec;
  acceptor.open(asio::ip::tcp::v4(), ec);
  if (!ec) acceptor.bind(asio::ip::tcp::endpoint(address, 0), ec);
  if (!ec) acceptor.listen(asio::socket_base::max_listen_connections, ec);
  if (ec) co_return errno_error(ec.value(), "failed to listen on " + address.to_string());
  forward->address = fmt::format("{}:{}", address.to_string(), acceptor.local_endpoint(ec).port());
  forward->tasks.spawn("port forward", accept(forward.get(), target));
  forwards_[target] = std::move(forward);
  co_return Result<void>();
}

Task<void> PortForwards::close(kubectl::ForwardTarget target) {
  const auto entry = forwards_.extract(target);
  if (!entry) co_return;
  boost::system::error_code ignored;
  entry.mapped()->acceptor.close(ignored);
  entry.mapped()->tasks.cancel();
  co_await entry.mapped()->tasks.join();
}

Task<void> PortForwards::stop() {
  while (!forwards_.empty()) {
    const kubectl::ForwardTarget target = forwards_.begin()->first;
    co_await close(target);
  }
}

api::Value PortForwards::list() const {
  api::Value out = api::Value::array();
  for (const auto& [target, forward] : forwards_) {
    out.push_back(api::Value::object({{"namespace", target.ns},
                                      {"name", target.name},
                                      {"service", target.service},
                                      {"port", std::int64_t{target.port}},
                                      {"address", forward->address}}));
  }
  return out;
}

Task<void> PortForwards::accept(Forward* forward, kubectl::ForwardTarget target) {
  while (forward->acceptor.is_open()) {
    boost::system::error_code ec;
    asio::ip::tcp::socket socket = co_await forward->acceptor.async_accept(error_into(ec));
    if (!forward->acceptor.is_open()) co_return;
    if (ec) {  // too many open files: some will close
      co_await env_.clock->sleep_for(100ms);
    } else if (forward->tasks.size() <= kMaxForwardedConnections) {
      forward->tasks.spawn("forwarded connection", serve(std::move(socket), target));
    }
  }
}

Task<void> PortForwards::serve(asio::ip::tcp::socket socket, kubectl::ForwardTarget target) {
  boost::system::error_code ec;
  const auto peer = socket.remote_endpoint(ec);
  const auto local = socket.local_endpoint(ec);
  http::ConnectionInfo connection;
  connection.peer_address = peer.address().to_string();
  connection.peer_port = peer.port();
  connection.local_address = local.address().to_string();
  connection.local_port = local.port();
  const bool from_owner =
      co_await env_.blocking->run([connection] { return cmdutil::is_own_connection(connection); });
  if (!from_owner) co_return;
  const Result<void> result =
      co_await kubectl::forward_connection(env_, client_->access(), target, std::move(socket));
  if (result) co_return;
  print_err("skiff open: failed to forward to {}/{}: {}\n", target.ns, target.name,
            result.error().message);
}

}  // namespace skiff::dashboard
