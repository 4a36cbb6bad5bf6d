// The ConfigMap kube-system/kube-dns, in the form that Kubernetes' own DNS servers read.

#include "skiff/base/text.hpp"
#include "upstream.hpp"

namespace skiff::dns {
namespace {

// "10.0.0.1", "10.0.0.1:5353", "[fd00::1]:5353".
std::optional<Peer> peer_of(std::string_view text) {
  Peer peer;
  if (const auto alone = netlink::IpAddress::parse(text)) {
    peer.address = *alone;
    return peer;
  }
  const std::size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return std::nullopt;
  const std::string_view port = text.substr(colon + 1);
  std::string_view host = text.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  const auto address = netlink::IpAddress::parse(host);
  peer.port = parse_integer<std::uint16_t>(port).value_or(0);
  if (!address || peer.port == 0) return std::nullopt;
  peer.address = *address;
  return peer;
}

std::vector<Peer> peers_of(const api::Value& list, std::string* problem) {
  std::vector<Peer> out;
  for (const api::Value& item : list.items()) {
    if (const auto peer = peer_of(item.as_string())) {
      out.push_back(*peer);
    } else {
      *problem = "\"" + item.as_string() + "\" is not a valid DNS server address";
    }
  }
  return out;
}

api::Value json_of(const api::Value& text, const char* key, std::string* problem) {
  if (text.as_string().empty()) return {};
  auto value = api::parse_json(text.as_string());
  if (value) return std::move(*value);
  *problem = std::string(key) + ": " + value.error().message;
  return {};
}

// The format of hosts(5).
void parse_hosts(std::string_view text, Settings& out, std::string* problem) {
  for (std::string_view line : split(text, '\n')) {
    const auto words = split_nonempty(next_token(line, '#'), " \t\r");
    if (words.empty()) continue;
    const auto address = netlink::IpAddress::parse(words.front());
    if (!address) *problem = "hosts: " + address.error().message;
    for (std::size_t i = 1; address && i < words.size(); ++i) {
      const auto name = name_from_text(words[i]);
      if (!name) *problem = "hosts: \"" + std::string(words[i]) + "\" is not a valid name";
      if (name) out.hosts[lower(*name)].push_back(*address);
    }
  }
}

}  // namespace

Settings Settings::parse(const api::Value& data, std::string* problem) {
  Settings out;
  parse_hosts(data["hosts"].as_string(), out, problem);
  out.servers =
      peers_of(json_of(data["upstreamNameservers"], "upstreamNameservers", problem), problem);
  const api::Value stubs = json_of(data["stubDomains"], "stubDomains", problem);
  for (const api::Member& stub : stubs.members()) {
    const auto domain = name_from_text(stub.name);
    std::vector<Peer> peers = peers_of(stub.value, problem);
    if (!domain) *problem = "\"" + std::string(stub.name) + "\" is not a valid domain";
    if (domain && !peers.empty()) out.stubs.emplace(lower(*domain), std::move(peers));
  }
  return out;
}

const std::vector<Peer>* Settings::stub_for(const Name& name) const {
  if (stubs.empty()) return nullptr;
  std::string_view rest = name;
  for (;;) {
    const auto found = stubs.find(lower(Name(rest)));
    if (found != stubs.end()) return &found->second;
    if (rest.size() <= 1) return nullptr;
    rest.remove_prefix(static_cast<std::size_t>(static_cast<unsigned char>(rest[0])) + 1);
  }
}

}  // namespace skiff::dns
