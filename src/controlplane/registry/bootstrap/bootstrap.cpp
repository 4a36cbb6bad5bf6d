#include "bootstrap/bootstrap.hpp"

#include "core/errors.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/discovery.hpp"
#include "skiff/api/editors/networking.hpp"
#include "skiff/api/editors/scheduling.hpp"
#include "skiff/api/wellknown/local_path_class.hpp"
#include "skiff/storage/store/watches.hpp"
#include "storage/keys.hpp"
#include "write/write.hpp"

namespace skiff::registry {
namespace {

constexpr std::string_view kComponentLabel = "component";
constexpr std::string_view kProviderLabel = "provider";
constexpr std::int64_t kClusterCritical = 2000000000;
constexpr std::int64_t kNodeCritical = 2000001000;

namespace corev1 = api::corev1;

template <class T>
api::Document<T> named(std::string_view name, std::string_view ns = "") {
  api::Document<T> doc;
  doc.edit().metadata().set_name(name).set_namespace(api::omit_empty(ns));
  return doc;
}

Value priority_class(std::string_view name, std::int64_t value, std::string_view description) {
  auto doc = named<api::schedulingv1::PriorityClass>(name);
  doc.edit().set_value(value).set_description(description);
  return std::move(doc).release();
}

Value kubernetes_service(const Core& core) {
  auto doc = named<corev1::Service>("kubernetes", "default");
  doc.edit().metadata().labels().set(kComponentLabel, "apiserver");
  doc.edit().metadata().labels().set(kProviderLabel, "kubernetes");
  const auto spec = doc.edit().spec();
  spec.set_type(corev1::ServiceType::kClusterIP)
      .set_session_affinity(corev1::ServiceAffinity::kNone)
      .set_cluster_ip(core.services.first_ip())
      .set_ip_family_policy(corev1::IPFamilyPolicy::kSingleStack);
  spec.ports()
      .add()
      .set_name("https")
      .set_protocol(corev1::Protocol::kTCP)
      .set_port(443)
      .set_target_port(Value(core.options.advertise_port));
  return std::move(doc).release();
}

template <class Port>
void add_api_port(const Core& core, api::ListEditor<Port> ports) {
  ports.add()
      .set_name("https")
      .set_port(core.options.advertise_port)
      .set_protocol(corev1::Protocol::kTCP);
}

Value kubernetes_endpoints(const Core& core) {
  auto doc = named<corev1::Endpoints>("kubernetes", "default");
  doc.edit().metadata().labels().set("endpointslice.kubernetes.io/skip-mirror", "true");
  const auto subset = doc.edit().subsets().add();
  subset.addresses().add().set_ip(core.options.advertise_address);
  add_api_port(core, subset.ports());
  return std::move(doc).release();
}

Value kubernetes_slice(const Core& core) {
  using api::discoveryv1::AddressType;
  auto doc = named<api::discoveryv1::EndpointSlice>("kubernetes", "default");
  doc.edit().metadata().labels().set("kubernetes.io/service-name", "kubernetes");
  const bool v6 = family_of(core.options.advertise_address) == IpFamily::v6;
  doc.edit().set_address_type(v6 ? AddressType::kIPv6 : AddressType::kIPv4);
  doc.edit()
      .endpoints()
      .add()
      .set_addresses(std::vector{core.options.advertise_address})
      .conditions()
      .set_ready(true);
  add_api_port(core, doc.edit().ports());
  return std::move(doc).release();
}

Value service_cidr(const Core& core) {
  auto doc = named<api::networkingv1::ServiceCIDR>("kubernetes");
  for (const IpFamily f : core.services.families())
    doc.edit().spec().cidrs().add(core.services.cidr(f));
  return std::move(doc).release();
}

// Validation rejects endpoints with a loopback address.
bool is_valid_endpoint(const std::string& address) {
  return !address.empty() && !address.starts_with("127.") && address != "::1";
}

// With `overwrite`, an existing object is replaced too.
void add(const Core& core, std::vector<Write>& writes, Value doc, bool overwrite = false) {
  const api::metav1::PartialObjectMetadata object(doc);
  const auto version = api::GroupVersion::parse(object.api_version());
  const api::Resource* resource = api::find_kind(version->group, version->version, object.kind());
  if (!resource) return;
  const std::string name = object.name();
  const std::string ns = object.ns();
  const bool exists = core.find(keys::hub(*resource).group, resource->plural, ns, name) != nullptr;
  if (exists && !overwrite) return;
  Write write;
  write.type = exists ? Write::Type::update : Write::Type::create;
  write.target = {resource, ns, exists ? name : "", ""};
  write.object = std::move(doc);
  writes.push_back(std::move(write));
}

void add_roles(const Core& core, std::vector<Write>& writes) {
  constexpr std::string_view kGroup = "rbac.authorization.k8s.io";
  for (Value& role : default_roles(core.options.extensions)) {
    const api::metav1::PartialObjectMetadata object(role);
    // Node permissions follow the needs of node components. Earlier versions bound this role to all
    // nodes.
    const bool is_node_role = object.name() == "system:node";
    const api::Resource* resource = api::find_kind(kGroup, "v1", object.kind());
    const ItemPtr existing = core.find(kGroup, resource->plural, object.ns(), object.name());
    if (!existing || is_node_role) {
      add(core, writes, std::move(role), is_node_role);
      continue;
    }
    Value doc = object_of(existing)->root();
    if (reconcile_role(role, doc)) add(core, writes, std::move(doc), true);
  }
}

std::vector<Write> bootstrap_writes(const Core& core) {
  std::vector<Write> writes;
  for (const std::string_view name : {"default", "kube-system", "kube-public", "kube-node-lease"}) {
    add(core, writes, named<corev1::Namespace>(name).release());
  }
  add(core, writes, kubernetes_service(core));
  add(core, writes, service_cidr(core));
  if (is_valid_endpoint(core.options.advertise_address)) {
    // The leader maintains this list. If there are other servers, it then adds them.
    const bool leads = core.store.leader_role() == store::LeaderRole::leader;
    add(core, writes, kubernetes_endpoints(core), leads);
    add(core, writes, kubernetes_slice(core), leads);
  }
  add(core, writes,
      priority_class(
          "system-cluster-critical", kClusterCritical,
          "Used for system critical pods that must run in the cluster, but can be moved to "
          "another node if necessary."));
  add(core, writes,
      priority_class(
          "system-node-critical", kNodeCritical,
          "Used for system critical pods that must not be moved from their current node."));
  // After the first start, the leader creates or deletes it, depending on --disable.
  if (core.options.local_path_class && !core.find("", "namespaces", "", "kube-system"))
    add(core, writes, wellknown::local_path_class());
  add_roles(core, writes);
  for (Value& service : outdated_api_services(core)) add(core, writes, std::move(service), true);
  return writes;
}

}  // namespace

Task<Result<void>> write_bootstrap(Core* core) {
  WriteContext context;
  context.user =
      std::make_shared<User>(User{.name = "system:apiserver", .groups = {"system:masters"}});
  std::vector<Write> writes = bootstrap_writes(*core);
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
  const std::string key = keys::of("", "services", "default", "kubernetes");
  for (store::KeyWatch watch(*core->env.clock, core->store, key);;) {
    co_await watch.changed();
    if (core->store.get(key)) continue;
    if (auto ok = co_await write_bootstrap(core); !ok) {
      log::warn("registry", "failed to restore the kubernetes Service", {{"error", ok.error()}});
    }
  }
}

}  // namespace skiff::registry
