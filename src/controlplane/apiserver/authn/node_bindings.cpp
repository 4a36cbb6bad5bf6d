#include "skiff/controlplane/apiserver/node_bindings.hpp"

#include <algorithm>
#include <boost/asio/ip/address.hpp>

#include "skiff/api/record.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::string_view kBindingPrefix = "/skiff/node-names/";
constexpr std::string_view kNodePrefix = "/core/nodes/";
// How long a name is held for a machine that has not created its Node yet.
constexpr Duration kRegistrationTimeout = 10min;
// Renewals refresh a binding's time at most this often.
constexpr Duration kRefreshPeriod = 24h;
// Longer than any certificate that was issued under the binding is valid.
constexpr Duration kBindingRetention = 24h * 400;

std::string binding_key(const std::string& name) { return std::string(kBindingPrefix) + name; }
std::string node_key(const std::string& name) { return std::string(kNodePrefix) + name; }

bool is_write_conflict(const Result<void>& written) {
  return !written &&
         (written.error().code == Code::conflict || written.error().code == Code::already_exists);
}

// One spelling for everything that TLS clients treat as equal.
std::string canonical_host(std::string_view text) {
  boost::system::error_code ec;
  const asio::ip::address address = asio::ip::make_address(std::string(text), ec);
  if (ec) return lower(trim(text, "."));
  if (!address.is_v6() || !address.to_v6().is_v4_mapped()) return address.to_string();
  return asio::ip::make_address_v4(asio::ip::v4_mapped, address.to_v6()).to_string();
}

// `host` is canonical. True for hosts that mean the client's own machine or a Service.
bool is_local_or_service(const std::string& host) {
  boost::system::error_code ec;
  const asio::ip::address address = asio::ip::make_address(host, ec);
  if (!ec) return address.is_loopback() || address.is_unspecified();
  const std::vector<std::string_view> labels = split(host, '.');
  return host.find('*') != std::string::npos || labels.back() == "localhost" ||
         host == "kubernetes" || host == "kubernetes.default" ||
         (labels.size() > 2 && std::ranges::count(labels.begin() + 2, labels.end(), "svc") > 0);
}

// Both are canonical; `pattern` may begin with a wildcard label.
bool matches_host(std::string_view pattern, std::string_view host) {
  const std::size_t dot = host.find('.');
  return pattern == host || (pattern.starts_with("*.") && dot != std::string_view::npos &&
                             pattern.substr(1) == host.substr(dot));
}

// The name becomes part of a store key and of a certificate.
Result<void> check_name_syntax(const std::string& name) {
  const auto is_label = [](std::string_view label) {
    return !label.empty() &&
           label.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == label.npos;
  };
  if (name.size() <= 253 && std::ranges::all_of(split(name, '.'), is_label)) return {};
  return Error{Code::forbidden, "the node name \"" + name +
                                    "\" is not a lower-case DNS name; use another --node-name"};
}

// Empty if the Node does not exist, or no kubelet has reported for it.
std::string kubelet_version_of(const store::Store& store, const std::string& name) {
  const auto item = store.get(node_key(name));
  if (!item) return "";
  const registry::ObjectPtr node = registry::object_of(*item);
  return api::corev1::Node(node->root()).status().node_info().kubelet_version();
}

Error name_in_use(const std::string& name) {
  return {Code::forbidden,
          "the node name " + name +
              " belongs to another machine; use another --node-name, or, to replace that machine, "
              "stop it, run \"kubectl delete node " +
              name + "\" and join again"};
}

}  // namespace

struct NodeBindings::Binding {
  store::Revision revision = 0;  // 0: the name is not bound
  bool server = false;
  std::vector<std::string> keys;   // of an agent
  std::vector<std::string> hosts;  // of a server: its certificate's names and addresses
  WallTime time{};                 // of the latest join or renewal

  // An unreadable record has no keys, so it accepts no certificate.
  static Binding parse(const store::Item& item) {
    const Result<Binding> parsed = api::parse_record<Binding>(item.value);
    Binding out = parsed ? *parsed : Binding();
    out.revision = item.modified;
    return out;
  }
  void json_fields(api::JsonFields& f) {
    f("server", server);
    if (f.reading()) {
      f("time", time);
    } else {
      f("time", format_time(time));  // in whole seconds
    }
    f.omit_empty("keys", keys);
    f.omit_empty("hosts", hosts);
  }
  bool has(const std::string& key) const { return std::ranges::count(keys, key) > 0; }
};

NodeBindings::Binding NodeBindings::read(const std::string& name) const {
  const auto item = registry_.store().get(binding_key(name));
  return item ? Binding::parse(**item) : Binding();
}

Task<Result<void>> NodeBindings::write(std::string name, Binding binding) {
  binding.time = registry_.env().clock->wall();
  SKIFF_CO_CHECK(co_await registry_.store().commit_one(
      {.key = binding_key(name), .value = api::record_json(binding), .expect = binding.revision}));
  co_return Result<void>();
}

bool NodeBindings::is_reserved(const std::string& name_or_address) const {
  const std::string host = canonical_host(name_or_address);
  if (is_local_or_service(host)) return true;
  const auto page = registry_.store().range(store::Range::prefix(kBindingPrefix));
  if (!page) return true;
  for (const store::ItemPtr& item : page->items) {
    for (const std::string& pattern : Binding::parse(*item).hosts) {
      if (matches_host(pattern, host)) return true;
    }
  }
  return false;
}

Result<void> NodeBindings::check_key(const std::string& name, const std::string& key) const {
  const Binding binding = read(name);
  if (binding.revision == 0 || binding.has(key)) return {};
  return Error{Code::unauthorized,
               "Unauthorized: the node name " + name +
                   " belongs to another machine; move pki out of the data directory, "
                   "and join with a token and another --node-name"};
}

// Succeeds if the agent in `binding`, if any, no longer holds the name.
Task<Result<void>> NodeBindings::check_released(std::string name, Binding binding) {
  if (binding.keys.empty()) co_return Result<void>();
  store::Store& store = registry_.store();
  if (store.get(node_key(name))) co_return name_in_use(name);
  const WallTime deadline =
      binding.time + std::chrono::duration_cast<std::chrono::seconds>(kRegistrationTimeout);
  if (registry_.env().clock->wall() >= deadline) co_return Result<void>();
  // Any record of the Node since the join means that it was registered and then deleted.
  const store::Range range = store::Range::key(node_key(name));
  const store::Revision after = std::max(binding.revision, store.compacted());
  const auto records = co_await store.history(range, after, 0, 1);
  if (store.get(node_key(name))) co_return name_in_use(name);
  if (records && !records->empty()) co_return Result<void>();
  Error error = name_in_use(name);
  error.message +=
      "; if it never registers its Node, the name is released at " + format_time(deadline);
  co_return error;
}

Task<Result<void>> NodeBindings::try_bind_agent(std::string name, std::string key) {
  Binding binding = read(name);
  if (binding.has(key)) co_return Result<void>();
  if (binding.server) {
    co_return Error{Code::forbidden,
                    "the node name " + name +
                        " belongs to a server; use another --node-name, or, if that server no "
                        "longer exists, run \"skiff server remove " +
                        name + "\" and \"kubectl delete node " + name + "\" and join again"};
  }
  if (is_reserved(name)) {
    co_return Error{Code::forbidden, "the node name " + name +
                                         " is reserved for the API server or a Service; use "
                                         "another --node-name"};
  }
  // A Node without a binding is either in use or was created for a machine that will join.
  if (!kubelet_version_of(registry_.store(), name).empty()) co_return name_in_use(name);
  SKIFF_CO_CHECK(co_await check_released(name, binding));
  binding.keys = {key};
  co_return co_await write(name, binding);
}

Task<Result<void>> NodeBindings::bind_agent(std::string name, std::string key) {
  SKIFF_CO_CHECK(check_name_syntax(name));
  SKIFF_CO_CHECK(co_await registry_.catch_up());
  Result<void> bound = co_await try_bind_agent(name, key);
  // The second attempt sees the concurrent join that won.
  if (is_write_conflict(bound)) bound = co_await try_bind_agent(name, key);
  if (bound) co_await remove_obsolete();
  co_return bound;
}

Task<Result<void>> NodeBindings::renew(std::string name, std::string current, std::string key) {
  SKIFF_CO_CHECK(co_await registry_.catch_up());
  Binding binding = read(name);
  if (binding.revision == 0) {
    // A node of an imported cluster joins with its old certificate. Other certificates that were
    // issued elsewhere stay unbound, because their issuer may replace them.
    const std::string version = kubelet_version_of(registry_.store(), name);
    if (version.find("+k3s") == std::string::npos) co_return Result<void>();
    binding.keys = {current};
  }
  if (current.empty() && !binding.keys.empty()) current = binding.keys.back();
  if (!binding.has(current)) co_return name_in_use(name);
  const bool recent = registry_.env().clock->wall() - binding.time < kRefreshPeriod;
  if (binding.has(key) && recent) co_return Result<void>();
  binding.keys = {current};
  if (key != current) binding.keys.push_back(key);
  co_return co_await write(name, binding);
}

Task<void> NodeBindings::remove_obsolete() {
  constexpr std::size_t kMaxRemovals = 100;
  store::Store& store = registry_.store();
  const auto page = store.range(store::Range::prefix(kBindingPrefix));
  if (!page) co_return;
  std::vector<store::Op> ops;
  for (const store::ItemPtr& item : page->items) {
    const Binding binding = Binding::parse(*item);
    const bool old = registry_.env().clock->wall() - binding.time > kBindingRetention;
    if (binding.server || !old || ops.size() == kMaxRemovals) continue;
    if (store.get(node_key(item->key.substr(kBindingPrefix.size())))) continue;
    store::Op& op = ops.emplace_back();
    op.type = store::Op::Type::erase;
    op.key = item->key;
    op.expect = item->modified;
  }
  if (!ops.empty()) co_await store.commit(std::move(ops));  // the next join tries again
}

Task<Result<void>> NodeBindings::check_server(std::string name) {
  const Binding binding = read(name);
  co_return co_await check_released(name, binding);
}

Task<Result<void>> NodeBindings::bind_server(std::string name,
                                             std::vector<std::string> alternative_names) {
  SKIFF_CO_CHECK(co_await registry_.catch_up());
  Binding binding = read(name);
  for (std::string& host : alternative_names) host = canonical_host(host);
  if (binding.server && (alternative_names.empty() || alternative_names == binding.hosts)) {
    co_return Result<void>();
  }
  SKIFF_CO_CHECK(co_await check_released(name, binding));
  binding.server = true;
  binding.keys.clear();
  binding.hosts = std::move(alternative_names);
  co_return co_await write(name, binding);
}

// The record is kept, so that certificates of an earlier agent of this name stay invalid.
Task<Result<void>> NodeBindings::release_server(std::string name) {
  SKIFF_CO_CHECK(co_await registry_.catch_up());
  Binding binding = read(name);
  if (!binding.server) co_return Error{Code::not_found, "there is no server named " + name};
  binding.server = false;
  binding.hosts.clear();
  co_return co_await write(name, binding);
}

std::vector<std::string> NodeBindings::server_names() const {
  std::vector<std::string> out;
  const auto page = registry_.store().range(store::Range::prefix(kBindingPrefix));
  if (!page) return out;
  for (const store::ItemPtr& item : page->items) {
    if (Binding::parse(*item).server) out.push_back(item->key.substr(kBindingPrefix.size()));
  }
  return out;
}

Result<void> NodeBindings::check_serving_names(const std::string& node,
                                               std::span<const std::string> dns_names,
                                               std::span<const std::string> addresses) const {
  constexpr std::size_t kMaxNames = 32;
  if (dns_names.size() + addresses.size() > kMaxNames) {
    return Error{Code::forbidden,
                 fmt::format("a node's serving certificate may have at most {} names and addresses",
                             kMaxNames)};
  }
  const auto refusal = [&](const std::string& host, const std::string& owner) {
    return Error{Code::forbidden, "the serving certificate of node " + node + " may not include " +
                                      host + ", which belongs to " + owner};
  };
  std::vector<std::string> hosts;
  for (const auto list : {dns_names, addresses}) {
    for (const std::string& host : list) {
      if (is_reserved(host)) return refusal(host, "a server, a Service or the loopback interface");
      hosts.push_back(canonical_host(host));
    }
  }
  // Addresses reported by other nodes must not block a certificate for the node's own name.
  std::erase(hosts, node);
  SKIFF_TRY(const store::Page page, registry_.store().range(store::Range::prefix(kNodePrefix)));
  for (const store::ItemPtr& item : page.items) {
    const registry::ObjectPtr other = registry::object_of(item);
    if (other->name() == node) continue;
    std::vector<std::string> owned{other->name()};
    for (const auto address : api::corev1::Node(other->root()).status().addresses()) {
      owned.push_back(canonical_host(address.address()));
    }
    const auto shared = std::ranges::find_first_of(hosts, owned);
    if (shared != hosts.end()) return refusal(*shared, "node " + other->name());
  }
  return {};
}

}  // namespace skiff::apiserver
