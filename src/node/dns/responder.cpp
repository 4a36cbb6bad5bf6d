// Datagrams are received and sent in batches of up to 32 per system call.
#include "responder.hpp"

#include <netinet/in.h>
#include <sys/socket.h>

#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <set>

#include "resolver.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/node/dns/dns.hpp"
#include "skiff/node/dns/framing.hpp"

namespace skiff::dns {
namespace {

using boost::system::error_code;
using Descriptor = asio::posix::stream_descriptor;

// Not that of the Ingress proxy, to which NetworkPolicies apply.
constexpr std::uint32_t kDnsUid = 60'981;
constexpr std::size_t kBatchSize = 32;
constexpr std::size_t kMaxForwardedQueries = 1000;  // queries that wait for upstream nameservers
constexpr std::size_t kMaxStreams = 500;            // TCP connections
constexpr Duration kIdleTimeout = 10s;              // TCP idle timeout

using SocketAddress = asio::ip::udp::endpoint;  // also used for TCP

netlink::IpAddress ip_of(const SocketAddress& peer) {
  const asio::ip::address ip = peer.address();
  if (ip.is_v4()) return netlink::IpAddress::v4(ip.to_v4().to_uint());
  return {true, ip.to_v6().to_bytes()};
}

// A batch of datagrams and the addresses of their peers.
struct DatagramBatch {
  DatagramBatch() {
    for (std::size_t i = 0; i < kBatchSize; ++i) {
      headers[i].msg_hdr.msg_name = peers[i].data();
      headers[i].msg_hdr.msg_iov = &buffers[i];
      headers[i].msg_hdr.msg_iovlen = 1;
    }
  }

  std::array<SocketAddress, kBatchSize> peers{};
  std::array<iovec, kBatchSize> buffers{};
  std::array<mmsghdr, kBatchSize> headers{};
};

struct QueryBatch : DatagramBatch {
  QueryBatch() {
    for (std::size_t i = 0; i < kBatchSize; ++i) buffers[i] = {bytes[i].data(), bytes[i].size()};
  }
  // Returns the number of datagrams received; 0 if none are pending.
  std::size_t receive(int fd) {
    for (auto& h : headers) h.msg_hdr.msg_namelen = peers[0].capacity();
    const int n = ::recvmmsg(fd, headers.data(), kBatchSize, MSG_DONTWAIT, nullptr);
    return n < 0 ? 0 : static_cast<std::size_t>(n);
  }
  std::string_view packet(std::size_t i) const { return {bytes[i].data(), headers[i].msg_len}; }

  std::array<std::array<char, kMaxQueryBytes>, kBatchSize> bytes;
};

// Datagrams are dropped if the socket buffer is full.
struct ReplyBatch : DatagramBatch {
  void add(const SocketAddress& to, std::string packet) {
    packets[count] = std::move(packet);
    peers[count] = to;
    buffers[count] = {packets[count].data(), packets[count].size()};
    headers[count].msg_hdr.msg_namelen = to.size();
    ++count;
  }
  void send(int fd) {
    std::size_t sent = 0;
    while (sent < count) {
      const int n =
          ::sendmmsg(fd, headers.data() + sent, static_cast<unsigned>(count - sent), MSG_DONTWAIT);
      // Skip a datagram that fails, so that the others are still sent.
      sent += n > 0 ? static_cast<std::size_t>(n) : 1;
    }
    count = 0;
  }

  std::size_t count = 0;
  std::array<std::string, kBatchSize> packets;
};

Message server_failure(const Message& query) {
  Message reply = reply_to(query);
  reply.rcode = Rcode::server_failure;
  return reply;
}

// Builds the reply to a malformed query. Returns "" for responses, which must never be answered.
std::string error_reply(std::string_view packet) {
  if (packet.size() < kHeaderSize || (static_cast<unsigned char>(packet[2]) & 0x80U) != 0)
    return "";
  std::string reply(packet.substr(0, kHeaderSize));
  const unsigned opcode = static_cast<unsigned char>(packet[2]) >> 3U & 0xfU;
  const Rcode rcode = opcode == 0 ? Rcode::format_error : Rcode::not_implemented;
  reply[2] = static_cast<char>(static_cast<unsigned char>(packet[2]) | 0x80U);
  reply[3] = static_cast<char>(rcode);
  std::fill(reply.begin() + 4, reply.end(), '\0');  // no question and no records
  return reply;
}

// Forwarded queries keep their socket open, because it can be withdrawn before they finish.
struct Port : std::enable_shared_from_this<Port> {
  Port(const Executor& executor, UniqueFd fd, SocketOptions o)
      : socket(executor, fd.release()), options(o) {}

  // Returns false once it is withdrawn.
  Task<bool> readable() {
    error_code ec;
    if (!withdrawn) co_await socket.async_wait(Descriptor::wait_read, error_into(ec));
    co_return !ec && !withdrawn;
  }

  Descriptor socket;
  SocketOptions options;
  bool withdrawn = false;
};

class Responder final : public serving::Service {
 public:
  Responder(Env env, serving::Report report)
      : env_(env),
        report_(std::move(report)),
        upstream_(env, [this] { on_upstream_failure(); }),
        resolver_(env, zone_, upstream_),
        clients_(env.executor),
        counted_(env.executor) {
    resolver_.set_hosts([this](const Name& name) { return host_addresses(name); });
  }

  void start(TaskGroup& group) override { group.spawn("DNS statistics", report_queries()); }

  void begin() override {
    stale_services_.begin();
    stale_slices_.begin();
    stale_nodes_.begin();
  }

  Task<Result<void>> configure(api::Value config, UniqueFd /*file*/) override {
    SKIFF_CO_TRY(Update update, api::decode_record<Update>(config));
    stale_services_.record(update.services);
    stale_slices_.record(update.slices);
    stale_nodes_.record(update.nodes);
    if (update.zone) SKIFF_CO_CHECK(zone_.configure(*update.zone));
    if (update.nameservers) upstream_.set_host_servers(std::move(*update.nameservers));
    if (std::string logged_by_node; update.settings) {
      upstream_.configure(
          Settings::parse(api::MapView<std::string>(*update.settings), &logged_by_node));
    }
    zone_.update(std::move(update.slices));
    zone_.update(std::move(update.services));
    update_nodes(std::move(update.nodes));
    co_return Result<void>();
  }

  void complete() override {
    zone_.update(stale_services_.take());
    zone_.update(stale_slices_.take());
    update_nodes(stale_nodes_.take());
  }

  Result<void> listen(const std::string& name, const api::Value& options,
                      UniqueFd socket) override {
    SKIFF_TRY(const SocketOptions decoded, api::decode_record<SocketOptions>(options));
    const auto port = std::make_shared<Port>(env_.executor, std::move(socket), decoded);
    ports_[name] = port;
    clients_.spawn("DNS on " + name, decoded.tcp ? accept(port) : serve_datagrams(port));
    return {};
  }

  void close(const std::string& name) override {
    const auto entry = ports_.extract(name);
    if (!entry) return;
    entry.mapped()->withdrawn = true;
    entry.mapped()->socket.cancel();
  }

  Task<void> drain() override {
    while (!ports_.empty()) close(ports_.begin()->first);
    TaskGroup deadline(env_.executor);
    deadline.spawn("end of the drain", end_clients_later());
    co_await clients_.join();
    co_await deadline.cancel_and_join();
  }

 private:
  Task<void> end_clients_later() {
    co_await env_.clock->sleep_for(serving::kDrainTime);
    clients_.cancel();
  }

  void update_nodes(serving::Updates<NodeEntry> nodes);
  std::vector<netlink::IpAddress> host_addresses(const Name& name) const;
  bool admits(const Port& port, const SocketAddress& peer) const {
    return !port.options.on_node_address || zone_.cluster_cidr().contains(ip_of(peer)) ||
           node_addresses_.contains(ip_of(peer));
  }

  void count(std::size_t queries) {
    if (queries_ == 0) counted_.notify_all();
    queries_ += static_cast<std::uint32_t>(queries);
  }
  Task<void> report_queries();
  void on_upstream_failure();

  Task<void> serve_datagrams(std::shared_ptr<Port> port);
  Task<void> accept(std::shared_ptr<Port> port);
  Task<void> serve_stream(asio::ip::tcp::socket socket, Shares::Lease lease) {
    co_await race(answer_queries(&socket, &lease), lease.revoked());
  }
  Task<void> answer_queries(asio::ip::tcp::socket* socket, Shares::Lease* lease);
  Task<void> forward_query(Message query, SocketAddress to, std::shared_ptr<Port> port,
                           Shares::Lease lease);
  void handle_datagram(std::string_view packet, const SocketAddress& from, Port& port,
                       ReplyBatch& replies);

  Env env_;
  serving::Report report_;
  Zone zone_;
  Upstream upstream_;
  Resolver resolver_;
  std::map<std::string, NodeEntry, std::less<>> nodes_;
  std::multiset<netlink::IpAddress> node_addresses_;
  serving::StaleEntries<ServiceEntry> stale_services_;
  serving::StaleEntries<SliceEntry> stale_slices_;
  serving::StaleEntries<NodeEntry> stale_nodes_;
  std::map<std::string, std::shared_ptr<Port>> ports_;
  TaskGroup clients_;  // sockets, connections and forwarded queries
  // By client address. A server may close idle connections (RFC 7766 section 6.2.3).
  Shares forwarded_queries_{kMaxForwardedQueries, Shares::WhenLargest::refuse};
  Shares streams_{kMaxStreams, Shares::WhenLargest::replace_oldest};
  std::uint32_t queries_ = 0;  // not reported yet
  Signal counted_;
  TimePoint next_failure_report_{};
};

void Responder::update_nodes(serving::Updates<NodeEntry> nodes) {
  for (auto& [name, entry] : nodes) {
    if (const auto old = nodes_.extract(name)) {
      for (const auto* list : {&old.mapped().internal, &old.mapped().others}) {
        for (const auto& address : *list) node_addresses_.erase(node_addresses_.find(address));
      }
    }
    if (!entry) continue;
    for (const auto* list : {&entry->internal, &entry->others})
      node_addresses_.insert(list->begin(), list->end());
    nodes_.emplace(name, std::move(*entry));
  }
}

std::vector<netlink::IpAddress> Responder::host_addresses(const Name& name) const {
  if (const auto* found = upstream_.settings().host(name)) return *found;
  // Nodes choose their own names, so one with dots could take over an external name.
  const std::vector<std::string_view> labels = labels_of(name);
  const auto node = labels.size() == 1 ? nodes_.find(labels.front()) : nodes_.end();
  return node == nodes_.end() ? std::vector<netlink::IpAddress>() : node->second.internal;
}

Task<void> Responder::report_queries() {
  for (;;) {
    while (queries_ == 0) co_await counted_.wait();
    co_await env_.clock->sleep_for(1s);
    if (report_(api::encode_record(Statistics{queries_}))) queries_ = 0;
  }
}

void Responder::on_upstream_failure() {
  if (env_.clock->now() < next_failure_report_) return;
  next_failure_report_ = env_.clock->now() + 1s;
  report_(api::encode_record(Statistics{.upstream_failed = true}));
}

void Responder::handle_datagram(std::string_view packet, const SocketAddress& from, Port& port,
                                ReplyBatch& replies) {
  auto query = parse_message(packet);
  if (!query) {
    std::string reply = error_reply(packet);
    if (!reply.empty()) replies.add(from, std::move(reply));
    return;
  }
  if (query->response) return;
  std::optional<Message> reply = resolver_.resolve_local(*query);
  Shares::Lease lease;
  if (!reply) lease = forwarded_queries_.acquire(ip_of(from).to_string());
  if (lease) {
    clients_.spawn("DNS query", forward_query(std::move(*query), from, port.shared_from_this(),
                                              std::move(lease)));
    return;
  }
  if (!reply) reply = server_failure(*query);
  replies.add(from, encode(*reply, datagram_limit(*query)));
}

Task<void> Responder::forward_query(Message query, SocketAddress to, std::shared_ptr<Port> port,
                                    Shares::Lease lease) {
  try {
    std::optional<Message> reply = co_await race_for(resolver_.answer(query), lease.revoked());
    if (!reply) reply = server_failure(query);
    const std::string packet = encode(*reply, datagram_limit(query));
    (void)::sendto(port->socket.native_handle(), packet.data(), packet.size(), MSG_DONTWAIT,
                   to.data(), to.size());
  } catch (...) {
    contain_exception(env_, "dns", "query");
  }
}

Task<void> Responder::serve_datagrams(std::shared_ptr<Port> port) {
  const int fd = port->socket.native_handle();
  const auto queries = std::make_unique<QueryBatch>();
  const auto replies = std::make_unique<ReplyBatch>();
  while (co_await port->readable()) {
    const std::size_t n = queries->receive(fd);
    for (std::size_t i = 0; i < n; ++i) {
      if (!admits(*port, queries->peers[i])) continue;
      try {
        handle_datagram(queries->packet(i), queries->peers[i], *port, *replies);
      } catch (...) {
        contain_exception(env_, "dns", "query");
      }
    }
    replies->send(fd);
    count(n);
  }
}

Task<void> Responder::accept(std::shared_ptr<Port> port) {
  while (co_await port->readable()) {
    SocketAddress peer{};
    socklen_t size = peer.capacity();
    const int fd =
        ::accept4(port->socket.native_handle(), peer.data(), &size, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
      // Without a free descriptor, the connection stays in the backlog and the socket readable.
      if (errno != EAGAIN && errno != ECONNABORTED) co_await env_.clock->sleep_for(100ms);
      continue;
    }
    // The address family does not matter for reads and writes.
    asio::ip::tcp::socket socket(env_.executor, asio::ip::tcp::v4(), fd);
    if (!admits(*port, peer)) continue;
    Task<void> serving = serve_stream(std::move(socket), streams_.acquire(ip_of(peer).to_string()));
    clients_.spawn("DNS connection", contain(env_, "dns", "connection", std::move(serving)));
  }
}

Task<void> Responder::answer_queries(asio::ip::tcp::socket* socket, Shares::Lease* lease) {
  for (;;) {
    const auto packet =
        co_await race_for(read_framed(socket, kMaxQueryBytes), env_.clock->sleep_for(kIdleTimeout));
    if (!packet || packet->empty()) break;
    lease->touch();
    count(1);
    auto query = parse_message(*packet);
    std::string reply = error_reply(*packet);
    if (query) {
      if (query->response) break;
      const Message answer = co_await resolver_.answer(std::move(*query));
      reply = encode(answer);
    }
    if (reply.empty()) break;
    const auto written = co_await race_for(write_framed(socket, std::move(reply)),
                                           env_.clock->sleep_for(kIdleTimeout));
    if (!written || !*written) break;
  }
}

}  // namespace

std::unique_ptr<serving::Service> make_responder(Env env, serving::Report report) {
  return std::make_unique<Responder>(env, std::move(report));
}

int process_main() { return serving::run({kDnsUid, nullptr, make_responder}); }

}  // namespace skiff::dns
