#include "userspace/udp.hpp"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>

#include "skiff/lib/base/memory_policy.hpp"

namespace skiff::proxy {
namespace {

// Matches the kernel's conntrack timeouts.
constexpr Duration kUnrepliedTimeout = 30s, kRepliedTimeout = 2min;
constexpr Duration kSweepPeriod = 5s;
constexpr std::size_t kMaxFlows = 16'384;
constexpr int kDatagramsPerWakeup = 64;
constexpr std::size_t kPacketBytes = 65'536;

// Each flow has a socket and a task.
std::size_t flow_capacity() {
  constexpr std::size_t kFlowBytes = 4096;
  const auto descriptors = static_cast<std::size_t>(::sysconf(_SC_OPEN_MAX));
  return std::min({kMaxFlows, memory_share(Use::userspace_flows) / kFlowBytes, descriptors / 4});
}

// One datagram with the address of this machine that it was sent to, or is to be sent from.
class Datagram {
 public:
  Datagram(char* data, std::size_t size) : part_{data, size} {
    head_.msg_iov = &part_;
    head_.msg_iovlen = 1;
    head_.msg_control = control_.data();
  }
  Datagram(const Datagram&) = delete;
  Datagram& operator=(const Datagram&) = delete;

  // Returns false if no datagram is pending.
  bool receive(int fd, SocketAddress* from, IpAddress* destination) {
    head_.msg_name = from->data();
    head_.msg_namelen = static_cast<socklen_t>(from->capacity());
    head_.msg_controllen = control_.size();
    const ssize_t n = ::recvmsg(fd, &head_, MSG_DONTWAIT);
    if (n < 0) return false;
    from->resize(head_.msg_namelen);
    part_.iov_len = static_cast<std::size_t>(n);
    for (cmsghdr* c = CMSG_FIRSTHDR(&head_); c != nullptr; c = CMSG_NXTHDR(&head_, c)) {
      if (c->cmsg_level == IPPROTO_IP && c->cmsg_type == IP_PKTINFO) {
        in_pktinfo info{};
        std::memcpy(&info, CMSG_DATA(c), sizeof info);
        *destination = IpAddress::v4(ntohl(info.ipi_addr.s_addr));
      } else if (c->cmsg_level == IPPROTO_IPV6 && c->cmsg_type == IPV6_PKTINFO) {
        in6_pktinfo info{};
        std::memcpy(&info, CMSG_DATA(c), sizeof info);
        destination->v6 = true;
        std::memcpy(destination->bytes.data(), &info.ipi6_addr, destination->bytes.size());
      }
    }
    return true;
  }

  void send(int fd, SocketAddress to, const IpAddress& from) {
    head_.msg_name = to.data();
    head_.msg_namelen = static_cast<socklen_t>(to.size());
    head_.msg_controllen = control_.size();
    cmsghdr* c = CMSG_FIRSTHDR(&head_);
    if (from.v6) {
      in6_pktinfo info{};
      std::memcpy(&info.ipi6_addr, from.bytes.data(), from.bytes.size());
      put(c, IPPROTO_IPV6, IPV6_PKTINFO, info);
    } else {
      in_pktinfo info{};
      info.ipi_spec_dst.s_addr = htonl(from.v4_value());
      put(c, IPPROTO_IP, IP_PKTINFO, info);
    }
    (void)::sendmsg(fd, &head_, MSG_DONTWAIT | MSG_NOSIGNAL);
  }

  std::size_t size() const { return part_.iov_len; }

 private:
  template <class Info>
  void put(cmsghdr* c, int level, int type, const Info& info) {
    c->cmsg_level = level;
    c->cmsg_type = type;
    c->cmsg_len = CMSG_LEN(sizeof info);
    std::memcpy(CMSG_DATA(c), &info, sizeof info);
    head_.msg_controllen = CMSG_SPACE(sizeof info);
  }

  iovec part_;
  msghdr head_{};
  alignas(cmsghdr) std::array<char, 256> control_{};
};

}  // namespace

struct UdpProxy::Flow {
  Flow(const Executor& executor, int fd, Target to) : socket(executor, fd), target(to) {}
  Descriptor socket;
  Target target;
  std::shared_ptr<Descriptor> frontend;
  Shares::Lease lease;
  TimePoint last_used;
  bool responded = false;
};

UdpProxy::UdpProxy(Env env, TaskGroup& tasks)
    : env_(env),
      tasks_(tasks),
      packet_(kPacketBytes),
      flow_shares_(flow_capacity(), Shares::WhenLargest::replace_oldest) {}

UdpProxy::~UdpProxy() = default;

std::shared_ptr<UdpProxy::Flow> UdpProxy::flow_for(const std::shared_ptr<Descriptor>& frontend,
                                                   const SocketAddress& client,
                                                   const IpAddress& destination,
                                                   const Choose& choose) {
  const Key key{frontend.get(), client, destination};
  const auto known = flows_.find(key);
  if (known != flows_.end()) return known->second;
  const std::optional<Target> target = choose(target_of(client).address);
  if (!target) return nullptr;
  const SocketAddress to = socket_address(*target);
  const int fd = ::socket(target->address.v6 ? AF_INET6 : AF_INET,
                          SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return nullptr;
  if (::connect(fd, to.data(), static_cast<socklen_t>(to.size())) != 0) {
    ::close(fd);
    return nullptr;
  }
  auto flow = std::make_shared<Flow>(env_.executor, fd, *target);
  flow->frontend = frontend;
  flow->lease = flow_shares_.acquire(target_of(client).address.to_string());
  flow->lease.on_revoked([this, key, revoked = flow.get()] {
    revoked->socket.close();
    forget(key, revoked);
  });
  flows_.emplace(key, flow);
  tasks_.spawn("UDP answers", relay_replies(key, flow));
  if (!std::exchange(sweeping_, true)) tasks_.spawn("UDP flows", sweep());
  return flow;
}

Task<void> UdpProxy::serve(std::shared_ptr<Descriptor> frontend, Choose choose) {
  boost::system::error_code ec;
  while (frontend->is_open()) {
    co_await frontend->async_wait(Descriptor::wait_read, error_into(ec));
    if (ec) break;
    for (int i = 0; i < kDatagramsPerWakeup; ++i) {
      SocketAddress client;
      IpAddress destination;
      Datagram datagram(packet_.data(), packet_.size());
      if (!datagram.receive(frontend->native_handle(), &client, &destination)) break;
      const auto flow = flow_for(frontend, client, destination, choose);
      if (!flow) continue;
      flow->last_used = env_.clock->now();
      flow->lease.touch();
      (void)::send(flow->socket.native_handle(), packet_.data(), datagram.size(),
                   MSG_DONTWAIT | MSG_NOSIGNAL);
    }
  }
}

Task<void> UdpProxy::relay_replies(Key key, std::shared_ptr<Flow> flow) {
  const auto& [frontend, client, destination] = key;
  boost::system::error_code ec;
  for (;;) {
    co_await flow->socket.async_wait(Descriptor::wait_read, error_into(ec));
    if (ec || !flow->frontend->is_open()) break;
    const ssize_t n =
        ::recv(flow->socket.native_handle(), packet_.data(), packet_.size(), MSG_DONTWAIT);
    if (n < 0 && errno == EAGAIN) continue;
    if (n < 0) break;  // no listener: the next datagram picks another endpoint
    flow->last_used = env_.clock->now();
    flow->lease.touch();
    flow->responded = true;
    Datagram datagram(packet_.data(), static_cast<std::size_t>(n));
    datagram.send(flow->frontend->native_handle(), client, destination);
  }
  forget(key, flow.get());
}

// The key may belong to a newer flow by now.
void UdpProxy::forget(const Key& key, const Flow* flow) {
  const auto known = flows_.find(key);
  if (known != flows_.end() && known->second.get() == flow) flows_.erase(known);
}

void UdpProxy::close_stale_flows(const Descriptor* frontend, const std::set<Target>& live) {
  std::erase_if(flows_, [&](const auto& entry) {
    const bool gone = std::get<0>(entry.first) == frontend && !live.contains(entry.second->target);
    if (gone) entry.second->socket.close();
    return gone;
  });
}

Task<void> UdpProxy::sweep() {
  while (!flows_.empty()) {
    co_await env_.clock->sleep_for(kSweepPeriod);
    const TimePoint now = env_.clock->now();
    std::erase_if(flows_, [&](const auto& entry) {
      Flow& flow = *entry.second;
      const bool idle =
          now - flow.last_used > (flow.responded ? kRepliedTimeout : kUnrepliedTimeout);
      if (idle) flow.socket.close();
      return idle;
    });
  }
  sweeping_ = false;
}

}  // namespace skiff::proxy
