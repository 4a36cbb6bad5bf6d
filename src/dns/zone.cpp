#include "zone.hpp"

#include <algorithm>
#include <charconv>

namespace skiff::dns {

using api::Value;
using client::ObjectPtr;
using netlink::IpAddress;

namespace {

constexpr std::uint32_t kTtl = 5;  // seconds; short because endpoints change often
constexpr std::string_view kSchemaVersion = "1.1.0";
constexpr const char* kServiceLabel = "kubernetes.io/service-name";
constexpr const char* kHeadlessLabel = "service.kubernetes.io/headless";
constexpr const char* kByService = "service-name";  // the proxy's too
constexpr const char* kByAddress = "dns/address";
constexpr std::string_view kReverse4("\7in-addr\4arpa\0", 14);
constexpr std::string_view kReverse6("\3ip6\4arpa\0", 10);

using Labels = std::span<const std::string_view>;

bool is_headless(const Value& service) {
  return service["spec"]["clusterIP"].as_string() == "None";
}

std::vector<IpAddress> cluster_ips(const Value& service) {
  std::vector<IpAddress> ips;
  const Value& spec = service["spec"];
  for (const Value& text : spec["clusterIPs"].items()) {
    if (const auto ip = IpAddress::parse(text.as_string())) ips.push_back(*ip);
  }
  if (!ips.empty()) return ips;
  if (const auto ip = IpAddress::parse(spec["clusterIP"].as_string())) ips.push_back(*ip);
  return ips;
}

// "10-42-0-7": what an endpoint without a host name is called.
std::string dashed(const IpAddress& ip) {
  std::string text = ip.to_string();
  for (char& c : text) {
    if (c == '.' || c == ':') c = '-';
  }
  return text;
}

std::optional<IpAddress> undashed(std::string_view label) {
  std::string text(label);
  std::replace(text.begin(), text.end(), '-', '.');
  if (const auto v4 = IpAddress::parse(text)) return *v4;
  std::replace(text.begin(), text.end(), '.', ':');
  if (const auto v6 = IpAddress::parse(text)) return *v6;
  return std::nullopt;
}

void prepend(Name& name, std::string_view label) {
  name.insert(0, label);
  name.insert(name.begin(), static_cast<char>(label.size()));
}

// "7.0.42.10.in-addr.arpa", or 32 half-bytes below ip6.arpa.
std::optional<IpAddress> address_of_reverse(const Name& name) {
  const bool v6 = is_below(name, kReverse6);
  if (!v6 && !is_below(name, kReverse4)) return std::nullopt;
  const auto labels = labels_of(name);
  if (labels.size() != (v6 ? 34 : 6)) return std::nullopt;
  IpAddress ip;
  ip.v6 = v6;
  for (std::size_t i = 0; i < labels.size() - 2; ++i) {
    const std::string_view digits = labels[labels.size() - 3 - i];
    unsigned value = 0;
    const auto [end, error] =
        std::from_chars(digits.data(), digits.data() + digits.size(), value, v6 ? 16 : 10);
    if (error != std::errc() || end != digits.data() + digits.size() || value > (v6 ? 15U : 255U))
      return std::nullopt;
    auto& byte = ip.bytes[v6 ? i / 2 : i];
    byte = static_cast<std::uint8_t>(v6 ? byte << 4U | value : value);
  }
  return ip;
}

std::string protocol_label(const Value& port) {
  std::string label = "_" + std::string(port["protocol"].as_string_or("TCP"));
  return lower(std::move(label));
}

std::vector<std::string> addresses_of_headless(const api::Object& slice) {
  std::vector<std::string> keys;
  if (!slice.labels().has(kHeadlessLabel)) return keys;
  for (const Value& endpoint : slice["endpoints"].items()) {
    for (const Value& ip : endpoint["addresses"].items()) keys.push_back(ip.as_string());
  }
  return keys;
}

}  // namespace

// One question on its way through the zone.
class Zone::Lookup {
 public:
  Lookup(const Zone& zone, const Question& question, Message& reply)
      : zone_(zone), question_(question), reply_(reply) {}

  bool exists() const { return exists_; }

  void reverse(const IpAddress& ip) {
    const std::string text = ip.to_string();
    for (const ObjectPtr& service : zone_.services_.by_index(kByAddress, text)) {
      add(type::ptr, service_name(service->key()));
    }
    for (const ObjectPtr& slice : zone_.slices_.by_index(kByAddress, text)) {
      const Name service = service_name({slice->ns(), slice->labels()[kServiceLabel].as_string()});
      for_each_endpoint(*slice, [&](const IpAddress& address, const std::string& host) {
        if (address != ip) return;
        Name name = service;
        prepend(name, host);
        add(type::ptr, name);
      });
    }
  }

  // `labels`: those left of the cluster's domain.
  void forward(Labels labels) {
    if (labels.empty()) return apex();
    const std::string_view last = labels.back();
    if (last == "svc") return services(labels.first(labels.size() - 1));
    if (last == "pod") return pods(labels.first(labels.size() - 1));
    if (last == "dns-version" && labels.size() == 1) {
      std::string text(1, static_cast<char>(kSchemaVersion.size()));
      add(type::txt, text.append(kSchemaVersion));
    }
    if (last == "dns" && labels.size() == 1) exists_ = true;
    if (last == "dns" && labels.size() == 2 && labels[0] == "ns") {
      for (const IpAddress& ip : zone_.addresses_) add_address(ip);
    }
  }

  Record soa(const Name& owner) const {
    Name mailbox = zone_.domain_;
    prepend(mailbox, "hostmaster");
    Record r{owner, type::soa, kInternet, kTtl, name_server() + mailbox};
    // Serial, refresh, retry, expire, and how long a "no" may be remembered.
    for (const std::uint32_t v : {1U, 7200U, 1800U, 86'400U, kTtl}) append_u32(r.data, v);
    return r;
  }

 private:
  template <class F>
  static void for_each_endpoint(const api::Object& slice, const F& visit) {
    for (const Value& endpoint : slice["endpoints"].items()) {
      // Absent means ready. Services that publish unready addresses have them as ready here.
      if (!endpoint["conditions"]["ready"].as_bool(true)) continue;
      for (const Value& text : endpoint["addresses"].items()) {
        const auto ip = IpAddress::parse(text.as_string());
        if (!ip) continue;
        const std::string& host = endpoint["hostname"].as_string();
        visit(*ip, host.empty() ? dashed(*ip) : host);
      }
    }
  }

  std::vector<ObjectPtr> slices_of(const api::Object& service) const {
    return zone_.slices_.by_index(kByService, service.key().to_string());
  }

  Name name_server() const {
    Name name = zone_.domain_;
    prepend(name, "dns");
    prepend(name, "ns");
    return name;
  }

  Name service_name(const api::NamespacedName& key) const {
    Name name = zone_.domain_;
    prepend(name, "svc");
    prepend(name, key.ns);
    prepend(name, key.name);
    return name;
  }

  // More records than this do not fit into the 64 KiB of a message.
  bool full() const {
    constexpr std::size_t kMaxRecords = 4096;
    return reply_.answer.size() >= kMaxRecords || reply_.additional.size() >= kMaxRecords;
  }

  void add(std::uint16_t type, std::string data) {
    exists_ = true;
    if (question_.type != type && question_.type != type::any && type != type::cname) return;
    if (full() || !added_.emplace(type, data).second) return;
    reply_.answer.push_back({question_.name, type, kInternet, kTtl, std::move(data)});
  }

  static Record address_record(const Name& name, const IpAddress& ip) {
    const auto bytes = ip.view();
    return {name, ip.v6 ? type::aaaa : type::a, kInternet, kTtl, {bytes.begin(), bytes.end()}};
  }

  void add_address(const IpAddress& ip) {
    Record r = address_record(question_.name, ip);
    add(r.type, std::move(r.data));
  }

  void add_srv(std::int64_t port, std::uint16_t weight, const Name& target, const IpAddress& ip) {
    std::string data;
    append_u16(data, 0);
    append_u16(data, weight);
    append_u16(data, static_cast<std::uint16_t>(port));
    add(type::srv, data + target);
    if (question_.type == type::srv && !full())
      reply_.additional.push_back(address_record(target, ip));
  }

  void apex() {
    add(type::ns, name_server());
    Record r = soa(question_.name);
    add(type::soa, std::move(r.data));
  }

  // [rest...] service namespace
  void services(Labels labels) {
    if (labels.empty()) return void(exists_ = true);
    const std::string ns(labels.back());
    if (labels.size() == 1) {
      const auto& all = zone_.services_.all();
      const auto first = all.lower_bound({ns, ""});
      exists_ = first != all.end() && first->first.ns == ns;
      return;
    }
    const ObjectPtr service = zone_.services_.get(ns, std::string(labels[labels.size() - 2]));
    if (!service) return;
    const Labels rest = labels.first(labels.size() - 2);
    if (rest.empty()) return whole(*service);
    if (rest.size() == 1 && !rest[0].starts_with('_')) return endpoint(*service, rest[0]);
    if (rest.size() == 1) return protocol(*service, rest[0]);
    if (rest.size() == 2) ports(*service, rest[0], rest[1]);
  }

  void whole(const api::Object& service) {
    exists_ = true;
    const Value& spec = service["spec"];
    if (spec["type"].as_string() == "ExternalName") {
      if (const auto target = name_from_text(spec["externalName"].as_string())) {
        add(type::cname, *target);
      }
      return;
    }
    if (question_.type == type::srv) return ports(service, "", "");
    for (const IpAddress& ip : cluster_ips(service.root())) add_address(ip);
    if (!is_headless(service.root())) return;
    for (const ObjectPtr& slice : slices_of(service)) {
      for_each_endpoint(*slice, [&](const IpAddress& ip, const std::string&) { add_address(ip); });
    }
  }

  void endpoint(const api::Object& service, std::string_view host) {
    if (!is_headless(service.root())) return;
    for (const ObjectPtr& slice : slices_of(service)) {
      for_each_endpoint(*slice, [&](const IpAddress& ip, const std::string& name) {
        if (name == host) add_address(ip);
      });
    }
  }

  // Nothing is called _tcp.web..., but names below it may exist.
  void protocol(const api::Object& service, std::string_view label) {
    for (const Value& port : service["spec"]["ports"].items()) {
      exists_ = exists_ || (protocol_label(port) == label && !port["name"].as_string().empty());
    }
  }

  // "" for either label: every port.
  void ports(const api::Object& service, std::string_view name, std::string_view protocol) {
    const auto wanted = [&](const Value& port) {
      if (name.empty()) return true;
      return protocol_label(port) == protocol && "_" + port["name"].as_string() == name;
    };
    const Name own = service_name(service.key());
    if (!is_headless(service.root())) {
      for (const Value& port : service["spec"]["ports"].items()) {
        if (!wanted(port)) continue;
        for (const IpAddress& ip : cluster_ips(service.root())) {
          add_srv(port["port"].as_int(), 100, own, ip);
        }
      }
      return;
    }
    for (const ObjectPtr& slice : slices_of(service)) {
      for (const Value& port : (*slice)["ports"].items()) {
        if (full() || (exists_ && question_.type != type::srv && question_.type != type::any))
          return;
        if (!wanted(port)) continue;
        for_each_endpoint(*slice, [&](const IpAddress& ip, const std::string& host) {
          Name target = own;
          prepend(target, host);
          add_srv(port["port"].as_int(), 100, target, ip);
        });
      }
    }
  }

  // ADDRESS.NAMESPACE. The pod's existence is not verified, because every node would have to cache
  // all pods. Only pod addresses resolve, so these names cannot point elsewhere.
  void pods(Labels labels) {
    if (labels.size() < 2) return void(exists_ = true);
    if (labels.size() != 2) return;
    const auto ip = undashed(labels[0]);
    if (ip && zone_.cluster_cidr_.contains(*ip)) add_address(*ip);
  }

  const Zone& zone_;
  const Question& question_;
  Message& reply_;
  bool exists_ = false;
  std::set<std::pair<std::uint16_t, std::string>> added_;  // type and data of the answers
};

Zone::Zone(client::InformerFactory& informers, Name domain, const Options& options)
    : services_(informers.get(client::resources::kServices)),
      slices_(informers.get(client::resources::kEndpointSlices)),
      domain_(lower(std::move(domain))),
      addresses_(options.addresses),
      cluster_cidr_(options.cluster_cidr),
      service_cidr_(options.service_cidr) {
  services_.add_index(kByAddress, [](const api::Object& service) {
    std::vector<std::string> keys;
    for (const IpAddress& ip : cluster_ips(service.root())) keys.push_back(ip.to_string());
    return keys;
  });
  slices_.add_index(kByAddress, addresses_of_headless);
  slices_.add_index(kByService, [](const api::Object& slice) {
    const api::NamespacedName key{slice.ns(), slice.labels()[kServiceLabel].as_string()};
    return std::vector<std::string>{key.to_string()};
  });
}

bool Zone::owns(const Name& name) const {
  if (is_below(name, domain_)) return true;
  const auto ip = address_of_reverse(name);
  return ip && (service_cidr_.contains(*ip) || cluster_cidr_.contains(*ip));
}

void Zone::answer(const Question& question, Message& reply) const {
  reply.authoritative = true;
  Lookup lookup(*this, question, reply);
  const std::size_t before = reply.answer.size();
  Name apex = domain_;
  if (is_below(question.name, domain_)) {
    const Name name = lower(question.name);
    const auto labels = labels_of(name);
    const std::size_t own = labels.size() - labels_of(domain_).size();
    lookup.forward(Labels(labels).first(own));
  } else {
    apex = is_below(question.name, kReverse6) ? kReverse6 : kReverse4;
    if (const auto ip = address_of_reverse(question.name)) lookup.reverse(*ip);
  }
  reply.rcode = lookup.exists() ? Rcode::ok : Rcode::no_such_name;
  if (reply.answer.size() == before) reply.authority.push_back(lookup.soa(apex));
  // Clients that take the first address are spread over all. Questions' ids are random.
  const auto first = reply.answer.begin() + static_cast<std::ptrdiff_t>(before);
  const std::size_t count = reply.answer.size() - before;
  if (count > 1) std::rotate(first, first + reply.id % count, reply.answer.end());
}

}  // namespace skiff::dns
