#include "zone.hpp"

#include <algorithm>
#include <charconv>

namespace skiff::dns {

using api::Ptr;
using api::corev1::Service;
using api::discoveryv1::EndpointSlice;
using netlink::IpAddress;

namespace {

constexpr std::uint32_t kTtl = 5;  // seconds; short because endpoints change often
constexpr std::string_view kSchemaVersion = "1.1.0";
constexpr const char* kServiceLabel = "kubernetes.io/service-name";
constexpr const char* kHeadlessLabel = "service.kubernetes.io/headless";
constexpr const char* kByService = "service-name";  // shared with the service proxy
constexpr const char* kByAddress = "dns/address";
constexpr const char* kByHost = "dns/host";
constexpr std::string_view kReverse4("\7in-addr\4arpa\0", 14);
constexpr std::string_view kReverse6("\3ip6\4arpa\0", 10);

using Labels = std::span<const std::string_view>;

bool is_headless(Service service) { return service.spec().cluster_ip() == "None"; }

std::vector<IpAddress> cluster_ips(Service service) {
  std::vector<IpAddress> ips;
  for (const auto& text : service.spec().cluster_ips()) {
    if (const auto ip = IpAddress::parse(text)) ips.push_back(*ip);
  }
  if (!ips.empty()) return ips;
  if (const auto ip = IpAddress::parse(service.spec().cluster_ip())) ips.push_back(*ip);
  return ips;
}

// "10-42-0-7": the name of an endpoint without a hostname.
std::string dashed(const IpAddress& ip) {
  std::string text = ip.to_string();
  for (char& c : text) {
    if (c == '.' || c == ':') c = '-';
  }
  return text;
}

std::optional<IpAddress> undashed(std::string_view label) {
  std::string text(label);
  std::ranges::replace(text, '-', '.');
  if (const auto v4 = IpAddress::parse(text)) return *v4;
  std::ranges::replace(text, '.', ':');
  if (const auto v6 = IpAddress::parse(text)) return *v6;
  return std::nullopt;
}

void prepend(Name& name, std::string_view label) {
  name.insert(0, label);
  name.insert(name.begin(), static_cast<char>(label.size()));
}

// "7.0.42.10.in-addr.arpa", or 32 nibbles below ip6.arpa.
std::optional<IpAddress> address_of_reverse(const Name& name) {
  const bool v6 = is_subdomain(name, kReverse6);
  if (!v6 && !is_subdomain(name, kReverse4)) return std::nullopt;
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

std::string protocol_label(api::corev1::Protocol protocol) {
  return protocol.empty() ? "_tcp" : lower("_" + protocol.str());
}

api::NamespacedName service_of(EndpointSlice slice) {
  return {slice.ns(), slice.labels()[kServiceLabel]};
}

std::vector<std::string> addresses_of_headless(EndpointSlice slice) {
  std::vector<std::string> keys;
  if (!slice.labels().contains(kHeadlessLabel)) return keys;
  for (const auto endpoint : slice.endpoints()) {
    for (const auto& ip : endpoint.addresses()) keys.push_back(ip);
  }
  return keys;
}

template <class F>
void for_each_endpoint(EndpointSlice slice, const F& visit) {
  for (const auto endpoint : slice.endpoints()) {
    // Absent means ready. Services that publish unready addresses have them as ready here.
    if (endpoint.conditions().has_ready() && !endpoint.conditions().ready()) continue;
    for (const auto& text : endpoint.addresses()) {
      const auto ip = IpAddress::parse(text);
      if (ip) visit(*ip, endpoint.hostname().empty() ? dashed(*ip) : endpoint.hostname());
    }
  }
}

// "NAMESPACE/SERVICE/HOST" for each endpoint. Hosts in slices without the label are rarely asked
// for, so to save memory, these slices have only the key "NAMESPACE/SERVICE".
std::vector<std::string> hosts_of(EndpointSlice slice) {
  const std::string service = service_of(slice).to_string();
  if (!slice.labels().contains(kHeadlessLabel)) return {service};
  std::vector<std::string> keys;
  for_each_endpoint(slice, [&](const IpAddress&, const std::string& host) {
    keys.push_back(service + "/" + host);
  });
  return keys;
}

}  // namespace

// Collects the records that answer one question.
class Zone::Lookup {
 public:
  Lookup(const Zone& zone, const Question& question, Message& reply)
      : zone_(zone), question_(question), reply_(reply) {}

  bool exists() const { return exists_; }

  void reverse(const IpAddress& ip) {
    const std::string text = ip.to_string();
    for (const Ptr<Service>& service : zone_.services_.by_index(kByAddress, text)) {
      add(type::ptr, service_name(service->key()));
    }
    for (const Ptr<EndpointSlice>& slice : zone_.slices_.by_index(kByAddress, text)) {
      const Name service = service_name(service_of(*slice));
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
    if (last == "svc") return lookup_below_svc(labels.first(labels.size() - 1));
    if (last == "pod") return lookup_below_pod(labels.first(labels.size() - 1));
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
    Record r{owner, type::soa, kClassIn, kTtl, name_server() + mailbox};
    // Serial, refresh, retry, expire, and the TTL of negative responses.
    for (const std::uint32_t v : {1U, 7200U, 1800U, 86'400U, kTtl}) append_u32(r.data, v);
    return r;
  }

 private:
  std::vector<Ptr<EndpointSlice>> slices_of(Service service) const {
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
    reply_.answer.push_back({question_.name, type, kClassIn, kTtl, std::move(data)});
  }

  static Record address_record(const Name& name, const IpAddress& ip) {
    const auto bytes = ip.view();
    return {name, ip.v6 ? type::aaaa : type::a, kClassIn, kTtl, {bytes.begin(), bytes.end()}};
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
    add(type::soa, soa(question_.name).data);
  }

  // `labels`: [port and protocol, or hostname,] Service, namespace.
  void lookup_below_svc(Labels labels) {
    if (labels.empty()) return void(exists_ = true);
    const std::string ns(labels.back());
    if (labels.size() == 1) {
      const auto& all = zone_.services_.untyped().all();
      const auto first = all.lower_bound({ns, ""});
      exists_ = first != all.end() && first->first.ns == ns;
      return;
    }
    const Ptr<Service> service = zone_.services_.get(ns, std::string(labels[labels.size() - 2]));
    if (!service) return;
    const Labels rest = labels.first(labels.size() - 2);
    if (rest.empty()) return lookup_service(*service);
    if (rest.size() == 1 && !rest[0].starts_with('_')) return lookup_hostname(*service, rest[0]);
    if (rest.size() == 1) return lookup_protocol(*service, rest[0]);
    if (rest.size() == 2) lookup_srv(*service, rest[0], rest[1]);
  }

  void lookup_service(Service service) {
    exists_ = true;
    if (service.spec().type() == api::corev1::ServiceType::kExternalName) {
      if (const auto target = name_from_text(service.spec().external_name())) {
        add(type::cname, *target);
      }
      return;
    }
    if (question_.type == type::srv) return lookup_srv(service, "", "");
    for (const IpAddress& ip : cluster_ips(service)) add_address(ip);
    if (!is_headless(service)) return;
    using api::discoveryv1::AddressType;
    for (const Ptr<EndpointSlice>& slice : slices_of(service)) {
      if (full()) return;
      const std::uint16_t held = slice->address_type() == AddressType::kIPv6 ? type::aaaa : type::a;
      if (question_.type != held && question_.type != type::any) continue;
      for_each_endpoint(*slice, [&](const IpAddress& ip, const std::string&) { add_address(ip); });
    }
  }

  void lookup_hostname(Service service, std::string_view host) {
    if (!is_headless(service)) return;
    const std::string unlabeled = service.key().to_string();
    for (const std::string& key : {fmt::format("{}/{}", unlabeled, host), unlabeled}) {
      for (const Ptr<EndpointSlice>& slice : zone_.slices_.by_index(kByHost, key)) {
        for_each_endpoint(*slice, [&](const IpAddress& ip, const std::string& name) {
          if (name == host) add_address(ip);
        });
      }
    }
  }

  // _tcp.web... has no records, but exists if names below it do.
  void lookup_protocol(Service service, std::string_view label) {
    for (const auto port : service.spec().ports()) {
      exists_ = exists_ || (protocol_label(port.protocol()) == label && !port.name().empty());
    }
  }

  // An empty `name` means every port.
  void lookup_srv(Service service, std::string_view name, std::string_view protocol) {
    const auto wanted = [&](auto port) {
      if (name.empty()) return true;
      return name.starts_with('_') && port.name() == name.substr(1) &&
             protocol_label(port.protocol()) == protocol;
    };
    const auto done = [&] {
      return full() || (exists_ && question_.type != type::srv && question_.type != type::any);
    };
    const Name service_fqdn = service_name(service.key());
    if (!is_headless(service)) {
      const std::vector<IpAddress> ips = cluster_ips(service);
      for (const auto port : service.spec().ports()) {
        if (done()) return;
        if (!wanted(port)) continue;
        for (const IpAddress& ip : ips) add_srv(port.port(), 100, service_fqdn, ip);
      }
      return;
    }
    for (const Ptr<EndpointSlice>& slice : slices_of(service)) {
      std::set<std::int64_t> numbers;  // an answer has no duplicates
      for (const auto port : slice->ports()) {
        if (done()) return;
        if (!wanted(port) || !numbers.insert(port.port()).second) continue;
        bool has_ready = false;
        for_each_endpoint(*slice, [&](const IpAddress& ip, const std::string& host) {
          has_ready = true;
          Name target = service_fqdn;
          prepend(target, host);
          add_srv(port.port(), 100, target, ip);
        });
        if (!has_ready) break;
      }
    }
  }

  // ADDRESS.NAMESPACE. The pod's existence is not verified, because every node would have to cache
  // all pods. Only pod addresses resolve, so these names cannot point elsewhere.
  void lookup_below_pod(Labels labels) {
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
    : services_(informers),
      slices_(informers),
      domain_(lower(domain)),
      addresses_(options.addresses),
      cluster_cidr_(options.cluster_cidr),
      service_cidr_(options.service_cidr) {
  services_.add_index(kByAddress, [](Service service) {
    std::vector<std::string> keys;
    for (const IpAddress& ip : cluster_ips(service)) keys.push_back(ip.to_string());
    return keys;
  });
  slices_.add_index(kByAddress, addresses_of_headless);
  slices_.add_index(kByHost, hosts_of);
  slices_.add_index(kByService, [](EndpointSlice slice) {
    return std::vector<std::string>{service_of(slice).to_string()};
  });
}

bool Zone::owns(const Name& name) const {
  if (is_subdomain(name, domain_)) return true;
  const auto ip = address_of_reverse(name);
  return ip && (service_cidr_.contains(*ip) || cluster_cidr_.contains(*ip));
}

void Zone::answer(const Question& question, Message& reply) const {
  reply.authoritative = true;
  Lookup lookup(*this, question, reply);
  const std::size_t before = reply.answer.size();
  Name apex = domain_;
  if (is_subdomain(question.name, domain_)) {
    const Name name = lower(question.name);
    const auto labels = labels_of(name);
    const std::size_t relative_labels = labels.size() - labels_of(domain_).size();
    lookup.forward(Labels(labels).first(relative_labels));
  } else {
    apex = is_subdomain(question.name, kReverse6) ? kReverse6 : kReverse4;
    if (const auto ip = address_of_reverse(question.name)) lookup.reverse(*ip);
  }
  reply.rcode = lookup.exists() ? Rcode::ok : Rcode::no_such_name;
  if (reply.answer.size() == before) reply.authority.push_back(lookup.soa(apex));
  // Rotates by the random query ID, to spread clients that use only the first address.
  const auto first = reply.answer.begin() + static_cast<std::ptrdiff_t>(before);
  const std::size_t count = reply.answer.size() - before;
  if (count > 1) std::rotate(first, first + reply.id % count, reply.answer.end());
}

}  // namespace skiff::dns
