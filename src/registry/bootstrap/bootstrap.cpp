#include "bootstrap/bootstrap.hpp"

#include "core/errors.hpp"
#include "skiff/api/helpers/builtins.hpp"
#include "storage/keys.hpp"
#include "write/write.hpp"

namespace skiff::registry {
namespace {

constexpr std::int64_t kClusterCritical = 2000000000;
constexpr std::int64_t kNodeCritical = 2000001000;

Value named(std::string_view api_version, std::string_view kind, std::string_view name,
            std::string_view ns = "") {
  Value metadata = Value::object({{"name", name}});
  if (!ns.empty()) metadata.set("namespace", ns);
  Value doc = Value::object({{"kind", kind}, {"apiVersion", api_version}});
  doc.set("metadata", std::move(metadata));
  return doc;
}

Value critical(std::string_view name, std::int64_t value, std::string_view description) {
  Value doc = named("scheduling.k8s.io/v1", "PriorityClass", name);
  doc.set("value", value);
  doc.set("description", description);
  return doc;
}

Value kubernetes_service(const Core& core) {
  Value doc = named("v1", "Service", "kubernetes", "default");
  doc.member("metadata")
      .set("labels", Value::object({{"component", "apiserver"}, {"provider", "kubernetes"}}));
  Value port = Value::object({{"name", "https"},
                              {"protocol", "TCP"},
                              {"port", 443},
                              {"targetPort", core.options.advertise_port}});
  Value spec = Value::object({{"type", "ClusterIP"}, {"sessionAffinity", "None"}});
  spec.set("clusterIP", core.services.first_ip());
  spec.set("ipFamilyPolicy", "SingleStack");
  spec.set("ports", Value::array({std::move(port)}));
  doc.set("spec", std::move(spec));
  return doc;
}

Value endpoint_port(const Core& core) {
  return Value::object(
      {{"name", "https"}, {"port", core.options.advertise_port}, {"protocol", "TCP"}});
}

Value kubernetes_endpoints(const Core& core) {
  Value doc = named("v1", "Endpoints", "kubernetes", "default");
  doc.member("metadata")
      .set("labels", Value::object({{"endpointslice.kubernetes.io/skip-mirror", "true"}}));
  Value address = Value::object({{"ip", core.options.advertise_address}});
  Value subset = Value::object({{"addresses", Value::array({std::move(address)})},
                                {"ports", Value::array({endpoint_port(core)})}});
  doc.set("subsets", Value::array({std::move(subset)}));
  return doc;
}

Value kubernetes_slice(const Core& core) {
  Value doc = named("discovery.k8s.io/v1", "EndpointSlice", "kubernetes", "default");
  doc.member("metadata")
      .set("labels", Value::object({{"kubernetes.io/service-name", "kubernetes"}}));
  const auto family = family_of(core.options.advertise_address);
  doc.set("addressType", name_of(family.value_or(IpFamily::v4)));
  Value endpoint = Value::object({{"addresses", Value::array({core.options.advertise_address})},
                                  {"conditions", Value::object({{"ready", true}})}});
  doc.set("endpoints", Value::array({std::move(endpoint)}));
  doc.set("ports", Value::array({endpoint_port(core)}));
  return doc;
}

Value service_cidr(const Core& core) {
  Value doc = named("networking.k8s.io/v1", "ServiceCIDR", "kubernetes");
  Value cidrs = Value::array();
  for (const IpFamily f : core.services.families()) cidrs.push_back(core.services.cidr(f));
  doc.set("spec", Value::object({{"cidrs", std::move(cidrs)}}));
  return doc;
}

// Pods cannot be sent to a loopback address: validation refuses such endpoints.
bool is_reachable(const std::string& address) {
  return !address.empty() && !address.starts_with("127.") && address != "::1";
}

// `exact`: an existing object is brought to this state as well.
void add(const Core& core, std::vector<Write>& writes, Value doc, bool exact = false) {
  const auto version = api::GroupVersion::parse(doc["apiVersion"].as_string());
  const api::Resource* resource =
      api::find_kind(version->group, version->version, doc["kind"].as_string());
  if (!resource) return;
  const std::string name = doc["metadata"]["name"].as_string();
  const std::string ns = doc["metadata"]["namespace"].as_string();
  const bool exists =
      core.find(keys::stored(*resource).group, resource->plural, ns, name) != nullptr;
  if (exists && !exact) return;
  Write write;
  write.type = exists ? Write::Type::update : Write::Type::create;
  write.target = {resource, ns, exists ? name : "", ""};
  write.object = std::move(doc);
  writes.push_back(std::move(write));
}

void add_roles(const Core& core, std::vector<Write>& writes) {
  constexpr std::string_view kGroup = "rbac.authorization.k8s.io";
  for (Value& role : default_roles()) {
    const Value& metadata = role["metadata"];
    // Node permissions follow the needs of node components. Earlier versions bound this role to all
    // nodes.
    const bool of_nodes = metadata["name"].as_string() == "system:node";
    const api::Resource* resource = api::find_kind(kGroup, "v1", role["kind"].as_string());
    const ItemPtr there = core.find(kGroup, resource->plural, metadata["namespace"].as_string(),
                                    metadata["name"].as_string());
    if (!there || of_nodes) {
      add(core, writes, std::move(role), of_nodes);
      continue;
    }
    Value doc = object_of(there)->root();
    if (complete_role(role, doc)) add(core, writes, std::move(doc), true);
  }
}

std::vector<Write> missing(const Core& core) {
  std::vector<Write> writes;
  for (const std::string_view name : {"default", "kube-system", "kube-public", "kube-node-lease"}) {
    add(core, writes, named("v1", "Namespace", name));
  }
  add(core, writes, kubernetes_service(core));
  add(core, writes, service_cidr(core));
  if (is_reachable(core.options.advertise_address)) {
    // With high availability, the first server writes its own address and the leader maintains the
    // list.
    const bool only_one = !core.options.shared;
    add(core, writes, kubernetes_endpoints(core), only_one);
    add(core, writes, kubernetes_slice(core), only_one);
  }
  add(core, writes,
      critical("system-cluster-critical", kClusterCritical,
               "Used for system critical pods that must run in the cluster, but can be moved to "
               "another node if necessary."));
  add(core, writes,
      critical("system-node-critical", kNodeCritical,
               "Used for system critical pods that must not be moved from their current node."));
  // After the first start, the leader creates or deletes it, depending on --disable.
  if (!core.find("", "namespaces", "", "kube-system")) add(core, writes, api::local_path_class());
  add_roles(core, writes);
  for (Value& service : outdated_api_services(core)) add(core, writes, std::move(service), true);
  return writes;
}

}  // namespace

Task<Result<void>> write_bootstrap(Core* core) {
  WriteContext context;
  context.user =
      std::make_shared<User>(User{.name = "system:apiserver", .groups = {"system:masters"}});
  std::vector<Write> writes = missing(*core);
  if (writes.empty()) co_return Result<void>();
  context.bootstrap = true;
  const auto results = co_await write_many(core, std::move(writes), context);
  for (const auto& r : results) {
    if (!r && r.error().code != Code::already_exists) {
      co_return annotate(r.error(), "failed to create bootstrap objects");
    }
  }
  co_return Result<void>();
}

Task<void> ensure_kubernetes_service(Core* core) {
  store::WatchOptions options;
  options.range = store::Range::key(keys::of("", "services", "default", "kubernetes"));
  auto watch = core->store.watch(std::move(options));
  while (watch) {
    const auto events = co_await (*watch)->next();
    if (!events) co_return;  // the store was closed: one key cannot fall behind
    if (events->back().type != store::Event::Type::erase) continue;
    // The delete releases the address shortly after the event, so wait for that write to finish.
    std::vector<std::string> keys{events->back().item->key};
    { const KeyLocks::Guard turn = co_await core->locks.lock(std::move(keys)); }
    if (auto ok = co_await write_bootstrap(core); !ok) {
      log::warn("registry", "failed to restore the kubernetes Service", {{"error", ok.error()}});
    }
  }
}

}  // namespace skiff::registry
