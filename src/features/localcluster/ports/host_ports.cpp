#include "ports/host_ports.hpp"

#include <fmt/format.h>
#include <linux/filter.h>
#include <sys/socket.h>

#include <boost/asio/ip/tcp.hpp>
#include <filesystem>

#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::localcluster {
namespace {

bool share_port(int fd) {
  const int on = 1;
  return ::setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &on, sizeof on) == 0;
}

// Returns 0 or an errno. A `shared` port may also be open on 0.0.0.0 or on a single address.
int bind_host_socket(const boost::asio::ip::address& address, ClusterPort port, UniqueFd& out,
                     bool shared = false) {
  const boost::asio::ip::tcp::endpoint at(address, port.number);
  const int type = port.udp ? SOCK_DGRAM : SOCK_STREAM;
  UniqueFd fd(::socket(at.protocol().family(), type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  const int reuse = port.udp ? 0 : 1;  // so that lingering connections do not block the port
  if (!fd || ::setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &reuse, sizeof reuse) != 0 ||
      (shared && !share_port(fd.get())) ||
      ::bind(fd.get(), at.data(), static_cast<socklen_t>(at.size())) != 0 ||
      (!port.udp && ::listen(fd.get(), SOMAXCONN) != 0)) {
    return errno;
  }
  out = std::move(fd);
  return 0;
}

// The loopback addresses of clusters have their own sockets on the same port, and must never lead
// to another cluster. A filter drops their datagrams. For TCP that may need root, so PortForwarder
// checks each connection. Returns 0 or an errno.
int bind_wildcard_socket(ClusterPort port, UniqueFd& out) {
  using boost::asio::ip::address_v4;
  int error = bind_host_socket(address_v4::any(), port, out);
  if (error == EADDRINUSE && bind_host_socket(address_v4::loopback(), port, out) == 0) {
    out.reset();  // so no socket has 0.0.0.0
    error = bind_host_socket(address_v4::any(), port, out, true);
  }
  if (error != 0) return error;
  const IpAddress range =
      wellknown::loopback_form(Prefix::parse(wellknown::kLocalNetworks)->address);
  constexpr auto kDestination = static_cast<std::uint32_t>(SKF_NET_OFF + 16);
  sock_filter code[] = {BPF_STMT(BPF_LD | BPF_H | BPF_ABS, kDestination),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, range.v4_value() >> 16U, 0, 1),
                        BPF_STMT(BPF_RET | BPF_K, 0), BPF_STMT(BPF_RET | BPF_K, UINT32_MAX)};
  const sock_fprog filter{std::size(code), code};
  if (port.udp &&
      ::setsockopt(out.get(), SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) != 0)
    return errno;
  return share_port(out.get()) ? 0 : errno;
}

Error listen_error(int number, const std::string& address, ClusterPort port) {
  const std::string what = fmt::format("failed to listen on {}:{}", address, port.number);
  if (number == EADDRINUSE) return {Code::conflict, what + ": the port is in use"};
  if (number == EACCES) return {Code::forbidden, what + ": only root can use this port"};
  return errno_error(number, what);
}

std::map<std::string, ClusterPort> read_port_records(const LocalCluster& cluster) {
  std::map<std::string, ClusterPort> out;
  const std::string text = files::read_or_empty(cluster.file(kPortRecordsFile));
  for (const std::string_view line : split_nonempty(text, "\n")) {
    const std::size_t space = line.rfind(' ');
    const auto number = parse_integer<std::uint16_t>(line.substr(space + 1));
    if (number) out.emplace(line.substr(0, space), ClusterPort{*number, line.starts_with("udp")});
  }
  return out;
}

}  // namespace

Result<HostSockets> open_host_port(const std::string& address, ClusterPort port) {
  HostSockets out;
  out.port = port.number;
  boost::system::error_code ec;
  const auto ipv4 = boost::asio::ip::make_address_v4(address, ec);
  if (ec) return listen_error(EINVAL, address, port);
  const bool shared = wellknown::is_loopback_form(IpAddress::v4(ipv4.to_uint()));
  const int error = ipv4.is_unspecified() ? bind_wildcard_socket(port, out.ipv4)
                                          : bind_host_socket(ipv4, port, out.ipv4, shared);
  if (error != 0) return listen_error(error, address, port);
  // Many programs resolve localhost to ::1, where they must not find another program.
  if ((address == "127.0.0.1" || address == "0.0.0.0") &&
      bind_host_socket(boost::asio::ip::address_v6::loopback(), port, out.ipv6) == EADDRINUSE) {
    return listen_error(EADDRINUSE, "[::1]", port);
  }
  return out;
}

Result<UniqueFd> listen_at_address(const IpAddress& address, ClusterPort port) {
  UniqueFd out;
  const std::string text = address.to_string();
  const int error = bind_host_socket(boost::asio::ip::make_address(text), port, out);
  if (error != 0) return listen_error(error, bracket_host(text), port);
  return out;
}

int next_host_port(int port) {
  constexpr int kFirstUnprivileged = 1024;
  constexpr int kOffset = 9000;       // not 8000: development servers commonly use 8080
  constexpr int kWebhookPort = 9443;  // of an operator that runs on the host
  port += port < kFirstUnprivileged ? kOffset : 1;
  return port == kWebhookPort ? port + 1 : port;
}

std::vector<std::uint16_t> unavailable_ports(const LocalCluster& cluster,
                                             const std::string& address) {
  std::vector<std::uint16_t> out;
  for (const auto& [key, port] : read_port_records(cluster)) {
    if (!open_host_port(address, port)) out.push_back(port.number);
  }
  return out;
}

HostPorts::HostPorts(LocalCluster cluster, std::vector<std::string> directories)
    : cluster_(std::move(cluster)),
      directories_(std::move(directories)),
      records_(read_port_records(cluster_)) {}

std::set<ClusterPort> HostPorts::read_reserved() const {
  std::set<ClusterPort> out;
  std::error_code ec;
  for (const std::string& directory : directories_) {
    for (const auto& entry : std::filesystem::directory_iterator(directory, ec)) {
      const LocalCluster cluster = LocalCluster::at(entry.path());
      const auto settings = cluster.settings();
      if (!settings) continue;
      for (const auto& [key, port] : read_port_records(cluster)) out.insert(port);
      for (const auto& port : settings->publish) out.insert({port.host, port.udp});
      for (const NodeSettings& node : settings->node_settings) {
        for (const auto& port : node.ports) out.insert({port.host, port.udp});
      }
      if (std::filesystem::equivalent(entry.path(), cluster_.directory(), ec)) continue;
      for (const std::int64_t port : {settings->port, settings->registry_port}) {
        out.insert({static_cast<std::uint16_t>(port), false});
      }
    }
  }
  return out;
}

Result<void> HostPorts::open_free(ClusterPort wanted,
                                  const std::function<Result<void>(std::uint16_t)>& listen) {
  constexpr int kTries = 1000;
  if (!reserved_) reserved_ = read_reserved();
  Result<void> result = unavailable("failed to find a free port");
  for (int i = 0, n = wanted.number; !result && i < kTries && n <= UINT16_MAX; ++i) {
    const ClusterPort port{static_cast<std::uint16_t>(n), wanted.udp};
    if (!reserved_->contains(port)) result = listen(port.number);
    n = next_host_port(n);
  }
  return result;
}

Result<HostSockets> HostPorts::open(const std::string& address, ClusterPort wanted,
                                    const std::string& purpose) {
  HostSockets out;
  const auto listen = [&](std::uint16_t number) -> Result<void> {
    SKIFF_TRY(out, open_host_port(address, {number, wanted.udp}));
    return {};
  };
  const std::string key = (wanted.udp ? "udp " : "tcp ") + purpose;
  const auto recorded = records_.find(key);
  if (recorded != records_.end() && listen(recorded->second.number)) return out;
  SKIFF_CHECK(open_free(wanted, listen));
  records_[key] = {out.port, wanted.udp};
  changed_ = true;
  return out;
}

Result<void> HostPorts::commit() {
  reserved_.reset();
  if (!changed_) return {};
  std::string text;
  for (const auto& [key, port] : records_) text += fmt::format("{} {}\n", key, port.number);
  SKIFF_CHECK(files::write_private(cluster_.file(kPortRecordsFile), text));
  changed_ = false;
  return {};
}

}  // namespace skiff::localcluster
