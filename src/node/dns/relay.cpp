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
    if (parsed->question.type != (address.v6 ? type::aaaa : type::a)) continue;
    response.answer.push_back({parsed->question.name, parsed->question.type, kClassIn,
                               kRelayTtlSeconds, record_data(address)});
  }
  return encode(response);
}

std::string replace_address(std::string response, const netlink::IpAddress& from,
                            const netlink::IpAddress& to) {
  auto message = parse_message(response);
  if (!message) return response;
  bool changed = false;
  for (Record& record : message->answer) {
    if (record.type != (from.v6 ? type::aaaa : type::a) || record.data != record_data(from))
      continue;
    record.data = record_data(to);
    changed = true;
  }
  if (!changed) return response;
  message->authentic_data = false;
  return encode(*message);
}

bool name_exists(std::string_view response) {
  const auto message = parse_message(response);
  return message && message->rcode == Rcode::ok;
}

std::string fit_datagram(std::string_view query, std::string response) {
  const auto asked = parse_message(query);
  if (!asked || response.size() <= datagram_limit(*asked)) return response;
  const auto message = parse_message(response);
  return message ? encode(*message, datagram_limit(*asked)) : "";
}

Relay::Relay(Env env) : upstream_(std::make_unique<Upstream>(env)) {}
Relay::~Relay() = default;

Task<std::string> Relay::forward(std::string query, sys::ResolvConf conf) {
  const auto asked = parse_message(query);
  if (!asked) co_return "";
  if (conf.servers.empty()) conf.servers = {"127.0.0.1"};  // see resolv.conf(5)
  upstream_->set_host_servers(nameservers_of(conf));
  const QueryKey key{asked->question, asked->edns && asked->edns->dnssec_ok,
                     asked->checking_disabled};
  Result<Message> response = co_await upstream_->exchange(key);
  Message reply = reply_to(*asked);
  if (!response) {
    reply.rcode = response.error().code == Code::timeout ? Rcode::server_failure : Rcode::refused;
    co_return encode(reply);
  }
  response->id = reply.id;
  response->question = reply.question;
  response->edns = reply.edns;
  co_return encode(*response);
}

}  // namespace skiff::dns
