// Netlink messages and sockets.
#include "skiff/lib/linux/netlink.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/netlink.h>
#include <sched.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::netlink {
namespace {

constexpr std::size_t padded(std::size_t n) { return (n + 3U) & ~std::size_t{3}; }

template <class T>
T big_endian(T v) {
  if constexpr (sizeof(T) == 2) return __builtin_bswap16(v);
  if constexpr (sizeof(T) == 4) return __builtin_bswap32(v);
  if constexpr (sizeof(T) == 8) return __builtin_bswap64(v);
}

template <class T>
ByteView bytes_of(const T& v) {
  return {reinterpret_cast<const std::uint8_t*>(&v), sizeof v};
}

}  // namespace

void Writer::begin_message(std::uint16_t type, std::uint16_t flags) {
  message_ = out_.size();
  nlmsghdr h{};
  h.nlmsg_type = type;
  h.nlmsg_flags = static_cast<std::uint16_t>(flags | NLM_F_REQUEST);
  h.nlmsg_seq = next_sequence_++;
  raw(bytes_of(h));
}

void Writer::end_message() {
  const auto length = static_cast<std::uint32_t>(out_.size() - message_);
  std::memcpy(out_.data() + message_, &length, sizeof length);
}

void Writer::raw(ByteView data) {
  out_.insert(out_.end(), data.begin(), data.end());
  out_.resize(padded(out_.size()));
}

void Writer::attribute(std::uint16_t type, ByteView data) {
  nlattr a{};
  a.nla_len = static_cast<std::uint16_t>(sizeof a + data.size());
  a.nla_type = type;
  SKIFF_ENSURE(sizeof a + data.size() <= 0xffff, "a netlink attribute is at most 64 KiB");
  const auto head = bytes_of(a);
  out_.insert(out_.end(), head.begin(), head.end());
  raw(data);
}

void Writer::attribute(std::uint16_t type, std::string_view text) {
  Bytes data(text.begin(), text.end());
  data.push_back(0);
  attribute(type, ByteView(data));
}

void Writer::u8(std::uint16_t type, std::uint8_t v) { attribute(type, bytes_of(v)); }
void Writer::u16(std::uint16_t type, std::uint16_t v) { attribute(type, bytes_of(v)); }
void Writer::u32(std::uint16_t type, std::uint32_t v) { attribute(type, bytes_of(v)); }
void Writer::be16(std::uint16_t type, std::uint16_t v) { attribute(type, bytes_of(big_endian(v))); }
void Writer::be32(std::uint16_t type, std::uint32_t v) { attribute(type, bytes_of(big_endian(v))); }
void Writer::be64(std::uint16_t type, std::uint64_t v) { attribute(type, bytes_of(big_endian(v))); }

std::size_t Writer::begin_nest(std::uint16_t type, bool flagged) {
  const std::size_t mark = out_.size();
  nlattr a{};
  a.nla_type = flagged ? static_cast<std::uint16_t>(type | NLA_F_NESTED) : type;
  raw(bytes_of(a));
  return mark;
}

void Writer::end_nest(std::size_t mark) {
  const std::size_t length = out_.size() - mark;
  SKIFF_ENSURE(length <= 0xffff, "a nested netlink attribute is at most 64 KiB");
  const auto l = static_cast<std::uint16_t>(length);
  std::memcpy(out_.data() + mark, &l, sizeof l);
}

void for_each_attribute(ByteView attributes,
                        const std::function<void(std::uint16_t, ByteView)>& visit) {
  while (attributes.size() >= sizeof(nlattr)) {
    nlattr a{};
    std::memcpy(&a, attributes.data(), sizeof a);
    if (a.nla_len < sizeof a || a.nla_len > attributes.size()) return;
    visit(a.nla_type & NLA_TYPE_MASK, attributes.subspan(sizeof a, a.nla_len - sizeof a));
    attributes = attributes.subspan(std::min(padded(a.nla_len), attributes.size()));
  }
}

namespace {

// The text of an extended acknowledgement: attributes after the (possibly capped) request.
std::string parse_extended_ack(const nlmsghdr& head, ByteView payload) {
  if ((head.nlmsg_flags & NLM_F_ACK_TLVS) == 0) return "";
  std::size_t skip = sizeof(nlmsgerr);
  if ((head.nlmsg_flags & NLM_F_CAPPED) == 0) {
    nlmsgerr e{};
    std::memcpy(&e, payload.data(), sizeof e);
    if (e.error != 0 && e.msg.nlmsg_len > sizeof(nlmsghdr)) {
      skip += padded(e.msg.nlmsg_len) - sizeof(nlmsghdr);
    }
  }
  if (skip >= payload.size()) return "";
  std::string text;
  for_each_attribute(payload.subspan(skip), [&](std::uint16_t type, ByteView data) {
    if (type == NLMSGERR_ATTR_MSG && !data.empty()) {
      text.assign(data.begin(), data.end() - 1);
    }
  });
  return text;
}

class KernelSocket final : public Socket {
 public:
  explicit KernelSocket(int fd) noexcept : fd_(fd) {}

  Result<Reply> exchange(ByteView request, Until until) override {
    return exchange(request, until, nullptr);
  }
  Result<Reply> dump(ByteView request, const Visit& visit) override {
    return exchange(request, Until::done, visit);
  }

 private:
  Result<Reply> exchange(ByteView request, Until until, const Visit& visit) {
    drain();
    SKIFF_CHECK(send(request));
    nlmsghdr first{};
    SKIFF_ENSURE(request.size() >= sizeof first, "a netlink request has at least a header");
    std::memcpy(&first, request.data(), sizeof first);
    Reply reply;
    // The kernel fills the parts of a dump up to the size of earlier reads, and at most this far.
    Bytes buffer(32U << 10U);
    bool ended = false;
    while (!ended) {
      const ssize_t n = receive(buffer, until == Until::sent ? MSG_DONTWAIT : 0);
      if (n < 0) {
        if (errno == EAGAIN && until == Until::sent) break;
        if (errno == EINTR) continue;
        return errno_error(errno, "failed to read from netlink");
      }
      ended = parse({buffer.data(), static_cast<std::size_t>(n)}, first.nlmsg_seq, until, reply);
      if (visit) std::ranges::for_each(std::exchange(reply.messages, {}), std::cref(visit));
    }
    return reply;
  }

  // Discards late replies to a previous, failed request.
  void drain() {
    while (::recv(fd_.get(), nullptr, 0, MSG_DONTWAIT | MSG_TRUNC) > 0) {
    }
  }

  Result<void> send(ByteView request) {
    // The whole request is one datagram, and the kernel requires it to fit into the send buffer.
    if (request.size() > send_buffer_) {
      const auto wanted = static_cast<int>(request.size() + request.size() / 8 + 4096);
      if (::setsockopt(fd_.get(), SOL_SOCKET, SO_SNDBUFFORCE, &wanted, sizeof wanted) != 0) {
        ::setsockopt(fd_.get(), SOL_SOCKET, SO_SNDBUF, &wanted, sizeof wanted);
      }
      send_buffer_ = request.size();
    }
    while (::send(fd_.get(), request.data(), request.size(), 0) < 0) {
      if (errno != EINTR) return errno_error(errno, "failed to write to netlink");
    }
    return {};
  }

  ssize_t receive(Bytes& buffer, int flags) {
    const ssize_t size = ::recv(fd_.get(), nullptr, 0, MSG_PEEK | MSG_TRUNC | flags);
    if (size < 0) return size;
    buffer.resize(std::max(buffer.size(), static_cast<std::size_t>(size)));
    return ::recv(fd_.get(), buffer.data(), buffer.size(), flags);
  }

  // Returns true once the reply is complete.
  static bool parse(ByteView data, std::uint32_t first, Until until, Reply& reply) {
    bool ended = false;
    while (data.size() >= sizeof(nlmsghdr)) {
      nlmsghdr h{};
      std::memcpy(&h, data.data(), sizeof h);
      if (h.nlmsg_len < sizeof h || h.nlmsg_len > data.size()) break;
      const ByteView payload = data.subspan(sizeof h, h.nlmsg_len - sizeof h);
      data = data.subspan(std::min(padded(h.nlmsg_len), data.size()));
      if (until != Until::sent && h.nlmsg_seq != first) continue;
      if (h.nlmsg_type == NLMSG_ERROR || h.nlmsg_type == NLMSG_DONE) {
        int number = 0;
        if (payload.size() >= sizeof number) std::memcpy(&number, payload.data(), sizeof number);
        if (number != 0)
          reply.rejections.push_back({h.nlmsg_seq, -number, extended_ack_of(h, payload)});
        ended = ended || until != Until::sent;
      } else if (h.nlmsg_type >= NLMSG_MIN_TYPE) {
        reply.messages.push_back(
            {h.nlmsg_type, h.nlmsg_flags, h.nlmsg_seq, Bytes(payload.begin(), payload.end())});
      }
    }
    return ended;
  }

  static std::string extended_ack_of(const nlmsghdr& h, ByteView payload) {
    return h.nlmsg_type == NLMSG_ERROR && payload.size() >= sizeof(nlmsgerr)
               ? parse_extended_ack(h, payload)
               : "";
  }

  UniqueFd fd_;
  std::size_t send_buffer_ = 32U << 10U;
};

}  // namespace

Result<Reply> Socket::dump(ByteView request, const Visit& visit) {
  SKIFF_TRY(Reply reply, exchange(request, Until::done));
  std::ranges::for_each(std::exchange(reply.messages, {}), std::cref(visit));
  return reply;
}

Error kernel_error(const KernelError& rejection, std::string_view what) {
  Error e = errno_error(rejection.number, what);
  switch (rejection.number) {
    case ENODEV:
    case ESRCH:  // a route
      e.code = Code::not_found;
      break;
    case EBUSY:
      e.code = Code::conflict;
      break;
    case EOPNOTSUPP:
    case EPROTONOSUPPORT:
    case EAFNOSUPPORT:
      e.code = Code::unavailable;
      break;
    default:
      break;
  }
  if (!rejection.message.empty()) e.message += fmt::format(" ({})", rejection.message);
  return e;
}

Result<Reply> send_message(Socket& socket, Writer& message, Until until, std::string_view what) {
  message.end_message();
  auto reply = socket.exchange(message.bytes(), until);
  if (!reply) return annotate(reply.error(), what);
  if (!reply->rejections.empty()) return kernel_error(reply->rejections.front(), what);
  return reply;
}

Result<std::unique_ptr<Socket>> open_socket(Protocol protocol, const std::string& netns_path) {
  int fd = -1;
  const auto open = [&]() -> Result<void> {
    // In the order of Protocol.
    constexpr std::pair<int, const char*> kKinds[] = {
        {NETLINK_ROUTE, "failed to open a rtnetlink socket"},
        {NETLINK_NETFILTER, "failed to open a netfilter socket"},
        {NETLINK_GENERIC, "failed to open a generic netlink socket"}};
    const auto [number, what] = kKinds[static_cast<std::size_t>(protocol)];
    fd = ::socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, number);
    if (fd >= 0) return {};
    Error e = errno_error(errno, what);
    if (errno == EPROTONOSUPPORT || errno == EAFNOSUPPORT) e.code = Code::unavailable;
    return e;
  };
  SKIFF_CHECK(netns_path.empty() ? open() : in_netns(netns_path, open));
  const int on = 1;
  // Both are conveniences: without them errors only lack the kernel's explanation.
  ::setsockopt(fd, SOL_NETLINK, NETLINK_EXT_ACK, &on, sizeof on);
  ::setsockopt(fd, SOL_NETLINK, NETLINK_CAP_ACK, &on, sizeof on);
  const int receive = 1 << 20;
  ::setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &receive, sizeof receive);
  sockaddr_nl address{};
  address.nl_family = AF_NETLINK;
  auto socket = std::make_unique<KernelSocket>(fd);
  if (::bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) {
    return errno_error(errno, "failed to bind a netlink socket");
  }
  return std::unique_ptr<Socket>(std::move(socket));
}

Result<void> in_netns(const std::string& path, const std::function<Result<void>()>& function) {
  const UniqueFd own(::open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC));
  if (!own) return errno_error(errno, "failed to open this thread's network namespace");
  const UniqueFd target(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!target) return errno_error(errno, "failed to open network namespace " + path);
  if (::setns(target.get(), CLONE_NEWNET) != 0)
    return errno_error(errno, "failed to enter network namespace " + path);
  Result<void> result = function();
  // A pool thread left in a pod's namespace would do its next work there.
  SKIFF_ASSERT(::setns(own.get(), CLONE_NEWNET) == 0,
               "failed to return to the original network namespace");
  return result;
}

Result<void> write_sysctl(const std::string& name, std::string_view value) {
  const std::string path = "/proc/sys/" + name;
  SKIFF_TRY(const std::string current, files::read(path));
  if (trim(current) == value) return {};
  const int status = sys::real_system().write_file(path.c_str(), value);
  return status < 0 ? errno_error(-status, "failed to write " + path) : Result<void>();
}

}  // namespace skiff::netlink
