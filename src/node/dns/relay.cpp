#include "skiff/node/dns/relay.hpp"
#include "message.hpp"
#include "resolver.hpp"
#include "skiff/api/editors/core.hpp"
#include "upstream.hpp"

namespace skiff::dns {
namespace {

constexpr const char* kHostsKey = "hosts";  // in the ConfigMap that Settings reads

std::string relative_text(const Name& name) {
  std::string text = text_of(lower(name));
  if (text.ends_with('.')) text.pop_back();
  return text;
}

std::string record_data(const netlink::IpAddress& address) {
  return {address.view().begin(), address.view().end()};
}

}  // namespace

HostAddresses parse_hosts_file(const std::string& text) {
  api::Document<api::corev1::ConfigMap> map;
  map.edit().data().set(kHostsKey, text);
  std::string ignored;
  const Settings settings = Settings::parse(map->data(), &ignored);
  HostAddresses out;
  for (const auto& [name, addresses] : settings.hosts) out[relative_text(name)] = addresses;
  return out;
}

std::optional<std::string> queried_name(std::string_view packet) {
  const auto query = parse_message(packet);
  if (!query || query->response) return std::nullopt;
  return relative_text(query->question.name);
}

std::string respond_with(std::string_view query, const std::vector<netlink::IpAddress>& addresses) {
  constexpr std::uint32_t kRelayTtlSeconds = 5;
  const auto parsed = parse_message(query);
  if (!parsed) return "";
  Message response = reply_to(*parsed);
  response.authoritative = true;
  if (addresses.empty()) response.rcode = Rcode::no_such_name;
  for (const netlink::IpAddress& address : addresses) {
    if (address.v6 || parsed->question.type != type::a) continue;
    response.answer.push_back(
        {parsed->question.name, type::a, kClassIn, kRelayTtlSeconds, record_data(address)});
  }
  return encode(response);
}

std::string replace_address(std::string response, const netlink::IpAddress& from,
                            const netlink::IpAddress& to) {
  auto message = parse_message(response);
  if (!message) return response;
  bool changed = false;
  for (Record& record : message->answer) {
    if (record.type != type::a || record.data != record_data(from)) continue;
    record.data = record_data(to);
    changed = true;
  }
  if (!changed) return response;
  message->authentic_data = false;
  return encode(*message);
}

}  // namespace skiff::dns
