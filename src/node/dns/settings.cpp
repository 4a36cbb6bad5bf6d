// Parses the ConfigMap kube-system/kube-dns: kube-dns's keys, and skiff's `hosts` and `rewrites`.

#include "skiff/lib/base/text.hpp"
#include "upstream.hpp"

namespace skiff::dns {
namespace {

// "10.0.0.1", "10.0.0.1:5353", "[fd00::1]:5353".
std::optional<Nameserver> parse_nameserver(std::string_view text) {
  Nameserver server;
  if (const auto without_port = netlink::IpAddress::parse(text)) {
    server.address = *without_port;
    return server;
  }
  const std::size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return std::nullopt;
  const std::string_view port = text.substr(colon + 1);
  std::string_view host = text.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  const auto address = netlink::IpAddress::parse(host);
  server.port = parse_integer<std::uint16_t>(port).value_or(0);
  if (!address || server.port == 0) return std::nullopt;
  server.address = *address;
  return server;
}

std::vector<Nameserver> parse_nameservers(const api::Value& list, std::string* problem) {
  std::vector<Nameserver> out;
  for (const api::Value& item : list.items()) {
    if (const auto server = parse_nameserver(item.as_string())) {
      out.push_back(*server);
    } else {
      *problem = "\"" + item.as_string() + "\" is not a valid DNS server address";
    }
  }
  return out;
}

api::Value parse_json_entry(api::MapView<std::string> data, const char* key, std::string* problem) {
  if (data[key].empty()) return {};
  auto value = api::parse_json(data[key]);
  if (value) return std::move(*value);
  *problem = std::string(key) + ": " + value.error().message;
  return {};
}

// The format of hosts(5).
void parse_hosts(std::string_view text, Settings& out, std::string* problem) {
  for (std::string_view line : split(text, '\n')) {
    const auto fields = split_nonempty(next_token(line, '#'), " \t\r");
    if (fields.empty()) continue;
    const auto address = netlink::IpAddress::parse(fields.front());
    if (!address) *problem = "hosts: " + address.error().message;
    for (std::size_t i = 1; address && i < fields.size(); ++i) {
      const auto name = name_from_text(fields[i]);
      if (!name) *problem = "hosts: \"" + std::string(fields[i]) + "\" is not a valid name";
      if (name) out.hosts[lower(*name)].push_back(*address);
    }
  }
}

constexpr std::string_view kWildcardLabel = "\1*";

void parse_rewrites(std::string_view text, Settings& out, std::string* problem) {
  for (std::string_view line : split(text, '\n')) {
    const std::string_view rule = trim(next_token(line, '#'));
    const auto fields = split_nonempty(rule, " \t");
    if (fields.empty()) continue;
    const auto from = name_from_text(fields.front()), to = name_from_text(fields.back());
    if (fields.size() != 2 || !from || !to ||
        (to->starts_with(kWildcardLabel) && !from->starts_with(kWildcardLabel))) {
      *problem = "rewrites: \"" + std::string(rule) +
                 "\": expected NAME NAME, *.DOMAIN NAME or *.DOMAIN *.DOMAIN";
      continue;
    }
    out.rewrites.emplace(lower(*from), lower(*to));
  }
}

// Returns the entry for `name`, or else for the longest "*.DOMAIN" above it, or null.
template <class T>
const std::pair<const Name, T>* find_with_wildcards(const std::map<Name, T>& entries,
                                                    const Name& name) {
  if (entries.empty()) return nullptr;
  auto found = entries.find(name);
  for (std::string_view rest = name; found == entries.end() && rest.size() > 1;) {
    rest.remove_prefix(static_cast<std::size_t>(static_cast<unsigned char>(rest[0])) + 1);
    found = entries.find(Name(kWildcardLabel).append(rest));
  }
  return found == entries.end() ? nullptr : &*found;
}

}  // namespace

const std::vector<netlink::IpAddress>* Settings::host(const Name& name) const {
  const auto* entry = find_with_wildcards(hosts, name);
  return entry != nullptr ? &entry->second : nullptr;
}

std::optional<Name> Settings::rewrite(const Name& name) const {
  constexpr std::size_t kMaxNameBytes = 255;
  const auto* entry = find_with_wildcards(rewrites, name);
  if (entry == nullptr) return std::nullopt;
  const auto& [from, to] = *entry;
  if (!to.starts_with(kWildcardLabel)) return to;
  const std::size_t domain_bytes = from.size() - kWildcardLabel.size();
  Name out = name.substr(0, name.size() - domain_bytes) + to.substr(kWildcardLabel.size());
  if (out.size() > kMaxNameBytes) return std::nullopt;
  return out;
}

Settings Settings::parse(api::MapView<std::string> data, std::string* problem) {
  Settings out;
  parse_hosts(data["hosts"], out, problem);
  parse_rewrites(data["rewrites"], out, problem);
  out.servers = parse_nameservers(parse_json_entry(data, "upstreamNameservers", problem), problem);
  const api::Value stubs = parse_json_entry(data, "stubDomains", problem);
  for (const api::Member& stub : stubs.members()) {
    const auto domain = name_from_text(stub.name);
    std::vector<Nameserver> servers = parse_nameservers(stub.value, problem);
    if (!domain) *problem = "\"" + std::string(stub.name) + "\" is not a valid domain";
    if (domain && !servers.empty()) out.stubs.emplace(lower(*domain), std::move(servers));
  }
  return out;
}

const std::vector<Nameserver>* Settings::stub_for(const Name& name) const {
  if (stubs.empty()) return nullptr;
  std::string_view rest = name;
  for (;;) {
    const auto found = stubs.find(lower(rest));
    if (found != stubs.end()) return &found->second;
    if (rest.size() <= 1) return nullptr;
    rest.remove_prefix(static_cast<std::size_t>(static_cast<unsigned char>(rest[0])) + 1);
  }
}

}  // namespace skiff::dns
