// Netlink without a library: a message builder, a socket interface, rtnetlink (links,
// addresses, routes) and conntrack. See also nftables.hpp and wireguard.hpp.
//
// Threading: every call but RouteMonitor::next() is synchronous. The kernel handles a netlink
// request inside sendmsg(), so most calls cost microseconds, but creating or deleting links waits
// for RCU grace periods (tens of milliseconds) and big nftables batches are slow: callers on the
// event loop must use env.blocking. A socket is used by one thread at a time.
//
// Errors: ENOENT/ENODEV/ESRCH -> not_found, EEXIST -> already_exists, EPERM/EACCES -> forbidden,
// EBUSY -> conflict, EOPNOTSUPP/EPROTONOSUPPORT/EAFNOSUPPORT -> unavailable (the kernel lacks it),
// the rest internal; the kernel's extended ack text, where it gives one, is part of the message.
//
// Sources: RFC 3549; linux/netlink.h, rtnetlink.h, if_link.h, nfnetlink.h, nfnetlink_conntrack.h.
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::netlink {

using Bytes = std::vector<std::uint8_t>;
using ByteView = std::span<const std::uint8_t>;

using skiff::IpAddress;
using skiff::Prefix;

// Builds netlink messages: headers, attributes and nests, each padded to four bytes.
class Writer {
 public:
  // Sequence numbers count up from `first_sequence`.
  explicit Writer(std::uint32_t first_sequence = 1) noexcept : next_sequence_(first_sequence) {}

  void begin_message(std::uint16_t type, std::uint16_t flags);
  void end_message();
  // The protocol's fixed header (ifinfomsg, rtmsg, nfgenmsg, ...).
  template <class Header>
  void header(const Header& h) {
    raw({reinterpret_cast<const std::uint8_t*>(&h), sizeof h});
  }
  void raw(ByteView data);  // padded

  void attribute(std::uint16_t type, ByteView data);
  void attribute(std::uint16_t type, std::string_view text);  // NUL-terminated, as netlink wants
  void u8(std::uint16_t type, std::uint8_t v);
  void u16(std::uint16_t type, std::uint16_t v);  // host order, as rtnetlink wants
  void u32(std::uint16_t type, std::uint32_t v);
  void be16(std::uint16_t type, std::uint16_t v);  // network order, as nfnetlink wants
  void be32(std::uint16_t type, std::uint32_t v);
  void be64(std::uint16_t type, std::uint64_t v);
  // Opens a nested attribute; the returned mark closes it.
  std::size_t begin_nest(std::uint16_t type, bool flagged = true);
  void end_nest(std::size_t mark);

  const Bytes& bytes() const noexcept { return out_; }
  Bytes take() noexcept { return std::move(out_); }

 private:
  Bytes out_;
  std::size_t message_ = 0;
  std::uint32_t next_sequence_;
};

// Calls `visit(type, payload)` for each attribute; the nested and byte-order flags are taken off.
void for_each_attribute(ByteView attributes,
                        const std::function<void(std::uint16_t, ByteView)>& visit);

struct Message {
  std::uint16_t type = 0;
  std::uint16_t flags = 0;
  std::uint32_t sequence = 0;
  Bytes payload;  // follows the netlink header
};

// An error from the kernel, with the sequence number of the rejected message.
struct KernelError {
  std::uint32_t sequence = 0;
  int number = 0;       // errno
  std::string message;  // extended ack text, may be empty
};

struct Reply {
  std::vector<Message> messages;
  std::vector<KernelError> rejections;
};

// The reply that completes a request.
enum class Until : std::uint8_t {
  ack,   // the kernel's acknowledgement of a single message (sent with NLM_F_ACK)
  done,  // the end of a dump
  sent,  // for batches: all replies are queued once the request is sent
};

// The netlink socket interface. Tests replace it with a fake kernel.
class Socket {
 public:
  virtual ~Socket() = default;
  // Sends `request` (whole messages, one datagram) and collects the replies. An Error means that
  // the exchange itself failed; kernel errors are part of the reply.
  virtual Result<Reply> exchange(ByteView request, Until until) = 0;
  // For a dump that may not fit in memory: passes the messages to `visit`, which must not use this
  // socket. The default implementation collects them first.
  using Visit = std::function<void(const Message&)>;
  virtual Result<Reply> dump(ByteView request, const Visit& visit);
};

enum class Protocol : std::uint8_t { route, netfilter, generic };

// Opens a netlink socket in the network namespace at `netns_path` (such as /proc/123/ns/net), or in
// the calling thread's if empty. The socket stays in that namespace.
Result<std::unique_ptr<Socket>> open_socket(Protocol protocol, const std::string& netns_path = "");

// Converts a kernel error to an Error: "what: text (extended ack)".
Error kernel_error(const KernelError& rejection, std::string_view what);

// Ends the message and sends it. A rejection becomes a kernel_error().
Result<Reply> send_message(Socket& socket, Writer& message, Until until, std::string_view what);

// Runs `function` on the calling thread inside the network namespace at `path`, then returns to the
// thread's own: for /proc/sys/net, which shows the namespace of the reader.
Result<void> in_netns(const std::string& path, const std::function<Result<void>()>& function);

// Writes /proc/sys/<name> ("net/ipv4/ip_forward") unless it already has that value.
Result<void> write_sysctl(const std::string& name, std::string_view value);

using MacAddress = std::array<std::uint8_t, 6>;

struct Link {
  int index = 0;
  std::string name;
  std::string kind;   // "bridge", "veth", "" for hardware and loopback
  std::string alias;  // free text, up to 255 bytes
  MacAddress mac{};
  std::uint32_t mtu = 0;
  bool up = false;
  bool running = false;  // operationally up; the kernel sets this shortly after `up`
  int master = 0;        // index of the bridge it is a port of, 0 for none
  bool no_arp = false;   // it has no link-layer neighbors: NOARP or point-to-point
};

// Changes to a link. Unset fields are left unchanged.
struct LinkChange {
  std::optional<bool> up;
  std::optional<int> master;  // 0 detaches it from its bridge
  std::optional<std::uint32_t> mtu;
  std::optional<MacAddress> mac;
  std::optional<std::string> alias;
  std::optional<std::string> name;  // older kernels rename only a link that is down
  std::optional<std::uint32_t> group;
};

struct VethPair {
  std::string name;       // in the socket's namespace
  std::string peer_name;  // in `peer_netns`
  int peer_netns = -1;    // open namespace descriptor; -1: the socket's own
  std::uint32_t mtu = 1500;
  std::optional<MacAddress> peer_mac;
};

struct RouteEntry {
  std::optional<Prefix> destination;  // empty: the default route
  std::optional<IpAddress> gateway;
  int interface = 0;
  bool link_scope = false;  // reachable on the link itself, without a gateway
  std::optional<IpAddress> source;
  std::uint8_t protocol = 0;  // origin (RTPROT_...); 0: an administrator
  // For a route over a tunnel link: the remote tunnel endpoint. `gateway` is then any address that
  // has a neighbor entry on the link.
  std::optional<IpAddress> tunnel;
  // Of a route that discards packets: "blackhole", "unreachable" or "prohibit". Only listed.
  std::string_view discards = "";
  bool operator==(const RouteEntry&) const = default;
};

struct LinkAddress {
  int link = 0;
  Prefix prefix;  // the address itself, not its network
};

// The addresses of all links in the calling thread's network namespace.
Result<std::set<IpAddress>> local_addresses();

// Links, addresses, routes and neighbours of one network namespace.
class Route {
 public:
  explicit Route(std::unique_ptr<Socket> socket) : socket_(std::move(socket)) {}
  static Result<Route> open(const std::string& netns_path = "");

  Result<std::vector<Link>> links();
  Result<Link> link(std::string_view name);  // not_found when there is none
  Result<void> add_bridge(std::string_view name, const MacAddress& mac, std::uint32_t mtu);
  Result<void> add_veth(const VethPair& pair);
  // Creates a VXLAN link (RFC 7348) whose remote endpoints are set per route (RouteEntry::tunnel).
  Result<void> add_vxlan(std::string_view name, const MacAddress& mac, std::uint16_t port,
                         std::uint32_t mtu);
  Result<void> add_wireguard(std::string_view name);  // wireguard.hpp gives it keys and peers
  Result<void> change_link(int index, const LinkChange& change);
  // Succeeds if the link is already gone, because the kernel removes a deleted namespace's veth
  // pairs asynchronously.
  Result<void> delete_link(int index);
  // Makes `mac` the only unicast address that the bridge forwards to `port`, also from that port
  // itself: adds a static entry and hairpin mode, and turns off learning and unicast flooding.
  Result<void> pin_bridge_port(int port, const MacAddress& mac);
  // Replaces the link's root qdisc with tc-tbf(8), which queues excess traffic briefly and then
  // drops it. Fails with unavailable if the kernel lacks CONFIG_NET_SCH_TBF.
  Result<void> limit_rate(int link, std::uint64_t bits_per_second);

  // add_address() and add_route() succeed if the address, or a route to that destination, exists.
  Result<std::vector<LinkAddress>> addresses();     // IPv4 and IPv6
  Result<std::vector<Prefix>> addresses(int link);  // those of one link
  Result<void> add_address(int link, const Prefix& address);
  Result<void> delete_address(int link, const Prefix& address);
  enum class Discarding : std::uint8_t { omit, include };
  Result<std::vector<RouteEntry>> routes(Discarding discarding = Discarding::omit);  // main table
  Result<void> add_route(const RouteEntry& route);
  Result<void> replace_route(const RouteEntry& route);  // replaces any to the same destination
  Result<void> delete_route(const RouteEntry& route);
  Result<void> set_neighbour(int link, const IpAddress& address, const MacAddress& mac);

 private:
  // Ends the message and sends it. An error with the code `harmless` counts as success.
  Result<void> submit(Writer message, std::string_view what, std::optional<Code> harmless = {});
  std::unique_ptr<Socket> socket_;
};

// Reports any link, address or route change in the network namespace it was opened in. Use only on
// the event loop.
class RouteMonitor {
 public:
  static Result<std::unique_ptr<RouteMonitor>> open(Executor executor);
  RouteMonitor(const RouteMonitor&) = delete;
  RouteMonitor& operator=(const RouteMonitor&) = delete;
  ~RouteMonitor();
  // Returns once something has changed since it was opened or last returned.
  Task<void> next();

 private:
  struct State;
  explicit RouteMonitor(std::unique_ptr<State> state);
  std::unique_ptr<State> state_;
};

// One direction of a tracked flow.
struct FlowTuple {
  IpAddress source, destination;
  std::uint16_t source_port = 0, destination_port = 0;
};

// A conntrack entry: the original tuple and the reply tuple, whose source differs after DNAT.
struct Flow {
  std::uint8_t protocol = 0;  // IPPROTO_UDP, ...
  FlowTuple original, reply;
};

// Connection tracking of one network namespace.
class Conntrack {
 public:
  static Result<Conntrack> open();
  // Calls `visit` for every flow of `protocol`. It may remove flows.
  Result<void> for_each(bool v6, std::uint8_t protocol,
                        const std::function<void(const Flow&)>& visit);
  Result<void> remove(const Flow& flow);  // not_found when it is gone already

 private:
  Conntrack() = default;

  std::unique_ptr<Socket> listing_, removing_;
};

}  // namespace skiff::netlink
