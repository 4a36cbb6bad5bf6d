#include "userspace/frontend_socket.hpp"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::proxy {
namespace {

constexpr int kBacklog = 4096;

Result<void> set(int fd, int level, int option, int value) {
  if (::setsockopt(fd, level, option, &value, sizeof value) == 0) return {};
  return errno_error(errno, "failed to prepare a socket");
}

Result<void> prepare(int fd, const FrontendKey& key) {
  SKIFF_CHECK(set(fd, SOL_SOCKET, SO_REUSEADDR, 1));
  SKIFF_CHECK(set(fd, SOL_SOCKET, SO_REUSEPORT, 1));
  if (key.v6) SKIFF_CHECK(set(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1));
  if (key.protocol != Protocol::udp) return {};
  // Replies must use the request's destination address as their source.
  return key.v6 ? set(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1) : set(fd, IPPROTO_IP, IP_PKTINFO, 1);
}

constexpr std::uint32_t kAccept = 0xffff'ffff, kDrop = 0;  // bytes of the packet to keep
constexpr std::uint32_t kSourceV4 = 12, kSourceV6 = 8;     // in the IP header
constexpr std::uint32_t kLoopback = 1;                     // lo is always the first link

sock_filter load(std::uint32_t at) { return BPF_STMT(BPF_LD | BPF_W | BPF_ABS, at); }

std::uint32_t word_at(const netlink::Bytes& bytes, std::size_t at) {
  std::uint32_t word = 0;
  for (std::size_t i = 0; i < 4; ++i) word = word << 8U | bytes[at + i];
  return word;
}

// Appends code that skips the next `skip` instructions if the source is in the range.
void skip_if_source_in(std::vector<sock_filter>& out, const Prefix& range, std::uint32_t skip) {
  const netlink::Bytes mask = range.mask();
  const auto address = range.address.view();
  const netlink::Bytes bytes(address.begin(), address.end());
  const std::uint32_t source = range.address.v6 ? kSourceV6 : kSourceV4;
  std::vector<std::size_t> misses;
  for (std::uint32_t at = 0; at < mask.size(); at += 4) {
    const std::uint32_t bits = word_at(mask, at);
    if (bits == 0) break;
    out.push_back(load(static_cast<std::uint32_t>(SKF_NET_OFF) + source + at));
    out.push_back(BPF_STMT(BPF_ALU | BPF_AND | BPF_K, bits));
    misses.push_back(out.size());
    out.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, word_at(bytes, at) & bits, 0, 0));
  }
  out.push_back(BPF_STMT(BPF_JMP | BPF_JA, skip));
  for (const std::size_t miss : misses) {
    out[miss].jf = static_cast<std::uint8_t>(out.size() - miss - 1);
  }
}

// Drops packets whose source is outside `ranges`.
void require_source(std::vector<sock_filter>& out, const std::vector<Prefix>& ranges, bool v6) {
  std::vector<sock_filter> rest{BPF_STMT(BPF_RET | BPF_K, kDrop)};
  // Build backwards, so that jump offsets are known.
  for (auto range = ranges.rbegin(); range != ranges.rend(); ++range) {
    if (range->address.v6 != v6) continue;
    std::vector<sock_filter> one;
    skip_if_source_in(one, *range, static_cast<std::uint32_t>(rest.size()));
    one.insert(one.end(), rest.begin(), rest.end());
    rest = std::move(one);
  }
  out.insert(out.end(), rest.begin(), rest.end());
}

}  // namespace

Result<void> set_filter(int fd, const std::vector<sock_filter>& filter) {
  if (filter.empty()) {
    const int none = 0;
    const bool done =
        ::setsockopt(fd, SOL_SOCKET, SO_DETACH_FILTER, &none, sizeof none) == 0 || errno == ENOENT;
    return done ? Result<void>() : errno_error(errno, "failed to remove a socket's filter");
  }
  std::vector<sock_filter> program = filter;
  const sock_fprog given{static_cast<unsigned short>(program.size()), program.data()};
  if (::setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &given, sizeof given) == 0) return {};
  return errno_error(errno, "failed to attach the source address filter");
}

Result<int> open_frontend(const FrontendKey& key, const std::vector<sock_filter>& filter) {
  const bool tcp = key.protocol == Protocol::tcp;
  if (!tcp && key.protocol != Protocol::udp) {
    return unavailable("SCTP needs nftables");
  }
  const int kind = (tcp ? SOCK_STREAM : SOCK_DGRAM) | SOCK_CLOEXEC | SOCK_NONBLOCK;
  UniqueFd socket(::socket(key.v6 ? AF_INET6 : AF_INET, kind, 0));
  if (!socket) return errno_error(errno, "failed to open a socket");
  const int fd = socket.get();
  const SocketAddress where = socket_address({key.address.value_or(IpAddress{key.v6}), key.port});
  SKIFF_CHECK(prepare(fd, key));
  SKIFF_CHECK(set_filter(fd, filter));
  if (::bind(fd, where.data(), static_cast<socklen_t>(where.size())) != 0) {
    if (errno == EADDRINUSE) return Error{Code::conflict, "the port is in use by another program"};
    return errno_error(errno, "listening");
  }
  if (tcp && ::listen(fd, kBacklog) != 0) return errno_error(errno, "listening");
  return socket.release();
}

std::vector<sock_filter> frontend_filter(const Frontend& frontend, bool v6,
                                         const LocalSources& local_sources) {
  const sock_filter accept = BPF_STMT(BPF_RET | BPF_K, kAccept);
  const sock_filter drop = BPF_STMT(BPF_RET | BPF_K, kDrop);
  if (frontend.inside.targets.empty() && frontend.outside.targets.empty()) return {drop};
  const bool local_only = frontend.outside.targets.empty();
  if (!frontend.sources && !local_only) return {};

  std::vector<sock_filter> out;
  out.push_back(load(static_cast<std::uint32_t>(SKF_AD_OFF + SKF_AD_IFINDEX)));
  out.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, kLoopback, 0, 1));
  out.push_back(accept);
  if (const Prefix* node = local_sources.node.of(v6)) {
    skip_if_source_in(out, *node, 1);
    out.push_back(BPF_STMT(BPF_JMP | BPF_JA, 1));
    out.push_back(accept);
  }
  if (frontend.sources) require_source(out, *frontend.sources, v6);
  if (local_only) {
    const Prefix* cluster = local_sources.cluster.of(v6);
    require_source(out, cluster != nullptr ? std::vector{*cluster} : std::vector<Prefix>(), v6);
  }
  out.push_back(accept);
  return out;
}

}  // namespace skiff::proxy
