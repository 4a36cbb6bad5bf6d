#include "server/port_forward.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {

using http::Channels;

namespace {

constexpr std::size_t kMaxRequestIdBytes = 256;
constexpr std::size_t kMaxPorts = 128;  // each has two channels, whose numbers are one byte

Result<std::uint16_t> parse_port(std::string_view text) {
  const std::uint16_t port = parse_integer<std::uint16_t>(text).value_or(0);
  if (port == 0) {
    return bad_request("unable to parse \"" + std::string(text) + "\" as a port");
  }
  return port;
}

// Copies client input to the pod until EOF, and then waits to be cancelled: a half-closed client
// still gets the response.
Task<void> forward_input(Channel<std::string>* from, Descriptor* to) {
  while (auto bytes = co_await from->pop()) {
    if (!co_await to->write(std::move(*bytes))) break;
  }
  from->close();  // discard further input
  to->shutdown_write();
  Signal never(co_await asio::this_coro::executor);
  co_await never.wait();
}

}  // namespace

Result<std::vector<std::uint16_t>> parse_ports(const http::Query& query) {
  std::vector<std::uint16_t> ports;
  for (std::string_view list : query.all("port")) {
    while (!list.empty()) {
      SKIFF_TRY(const std::uint16_t port, parse_port(next_token(list, ',')));
      if (ports.size() == kMaxPorts) {
        return bad_request(fmt::format("at most {} ports can be forwarded", kMaxPorts));
      }
      ports.push_back(port);
    }
  }
  return ports;
}

Result<PortForward::ConnectionPtr> PortForward::new_connection() {
  SKIFF_TRY(Shares::Lease lease, quota_.reserve(kForwardedConnectionBytes));
  return std::make_shared<Connection>(env_.executor, std::move(lease));
}

Task<void> PortForward::run(std::vector<std::uint16_t> ports) {
  co_await race(serve(std::move(ports)), quota_.revoked());
  co_await tasks_.cancel_and_join();
}

Task<void> PortForward::serve(std::vector<std::uint16_t> ports) {
  fixed_ports_ = !ports.empty();
  std::uint32_t channel = 0;
  for (const std::uint16_t port : ports) {
    const std::uint32_t data = channel++, errors = channel++;
    const std::string number{static_cast<char>(port & 0xffU), static_cast<char>(port >> 8U)};
    if (!co_await link_->write(data, number)) co_return;
    if (!co_await link_->write(errors, number)) co_return;
    const Result<ConnectionPtr> connection = new_connection();
    if (!connection) co_return co_await refuse(errors, connection.error().message);
    (*connection)->port = port;
    (*connection)->data = data;
    (*connection)->errors = errors;
    begin(*connection);
  }
  for (;;) {
    auto event = co_await link_->next();
    if (!event) break;
    if (event->type == Channels::Event::Type::opened) {
      co_await open(&*event);
      continue;
    }
    const auto it = connected_.find(event->channel);
    if (it == connected_.end()) continue;
    const ConnectionPtr connection = it->second;
    if (event->type == Channels::Event::Type::ended) {
      if (!connection->ended_at) connection->ended_at = env_.clock->now();
      connection->from_client.close();
    } else {
      // The client waits while the pod does not read.
      co_await connection->from_client.push(std::move(event->bytes));
    }
  }
}

Task<void> PortForward::refuse(std::uint32_t channel, std::string reason) {
  // A broken link ends serve(), and leaves no client to tell.
  (void)co_await link_->write(channel, std::move(reason));
  (void)co_await link_->finish(channel);
}

// Accepts one of the two streams of a connection, and starts forwarding once both are open.
Task<void> PortForward::open(const Channels::Event* event) {
  const http::Headers& headers = event->headers;
  const std::string type(headers.get("streamType"));
  const Result<std::uint16_t> port = parse_port(headers.get("port"));
  if (!port) co_return co_await refuse(event->channel, port.error().message);
  if (type != "data" && type != "error") {
    co_return co_await refuse(event->channel, "invalid stream type \"" + type + "\"");
  }
  std::string request(headers.get("requestID"));
  // Old clients send no request ID and open the error stream first.
  if (request.empty()) {
    request = fmt::format("#{}", type == "error" ? event->channel : event->channel - 2);
  }
  if (request.size() > kMaxRequestIdBytes) {
    co_return co_await refuse(event->channel, "the request ID is too long");
  }
  const auto first = incomplete_.find(request);
  const Result<ConnectionPtr> found =
      first == incomplete_.end() ? new_connection() : Result<ConnectionPtr>(first->second);
  if (!found) co_return co_await refuse(event->channel, found.error().message);
  const ConnectionPtr& connection = *found;
  connection->port = *port;
  (type == "data" ? connection->data : connection->errors) = event->channel;
  if (connection->data && connection->errors) {
    begin(connection);
    incomplete_.erase(request);
  } else {
    incomplete_[request] = connection;
  }
}

void PortForward::begin(const ConnectionPtr& connection) {
  connected_[*connection->data] = connection;
  tasks_.spawn("port forward", forward(connection));
}

// kubectl ends its stream in the same way whether its client has aborted or only half-closed. So
// containerd gives up a second later. A small response may take longer here.
Task<void> PortForward::forward_output(Descriptor* from, ConnectionPtr connection) {
  constexpr std::size_t kMaxLateBytes = 1 << 20;
  for (std::size_t late = 0; late < kMaxLateBytes;) {
    co_await from->readable();
    const Mutex::Lock large = large_read_.try_lock();
    auto bytes = from->read_now(large && !fixed_ports_ ? kLargeReadBytes : kSmallReadBytes);
    if (!bytes) continue;
    if (bytes->empty()) co_return;
    if (connection->ended_at && env_.clock->now() - *connection->ended_at > 1s)
      late += bytes->size();
    if (!co_await link_->write(*connection->data, std::move(*bytes))) co_return;
  }
}

Task<void> PortForward::forward(ConnectionPtr connection) {
  const std::uint32_t data = *connection->data;
  const std::uint32_t errors = *connection->errors;
  const auto dialed = co_await runtime_.dial(sandbox_id_, connection->port);
  if (dialed) {
    Descriptor socket(env_.executor, *dialed);
    auto responding = forward_output(&socket, connection);
    auto requesting = forward_input(&connection->from_client, &socket);
    co_await race(std::move(responding), std::move(requesting));
  } else {
    // A broken link ends serve(), and leaves no client to tell.
    (void)co_await link_->write(errors, fmt::format("error forwarding port {} to pod: {}",
                                                    connection->port, dialed.error().message));
  }
  connection->from_client.close();
  connected_.erase(data);
  // The client may have closed these channels already.
  (void)co_await link_->finish(data);
  (void)co_await link_->finish(errors);
  if (fixed_ports_ && connected_.empty()) co_await link_->close();
}

}  // namespace skiff::kubelet
