#include "builtins.hpp"

#include "skiff/api/editors/storage.hpp"
#include "skiff/api/helpers/default_class.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/local_path_class.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/feature/builtin_objects.hpp"

namespace skiff::server {
namespace builtins {

using api::ObjectPtr;
using api::Value;
using api::storagev1::StorageClass;
using client::Ref;

constexpr const char* kManagedBy = "endpointslice.kubernetes.io/managed-by";
constexpr const char* kDnsManager = "cluster-dns-controller.skiff";

// Deletes the built-in Service unless it has the wanted address, and the slices of all Services
// that have the old one. Its controller recreates them, unless `addresses` is empty.
Task<Result<void>> sync_dns(client::Client* client, std::string addresses) {
  const Ref slices = client::resources::kEndpointSlices.in("kube-system");
  client::ListOptions managed;
  managed.label_selector = fmt::format("{}={}", kManagedBy, kDnsManager);
  SKIFF_CO_TRY(const client::List list, co_await client->list(slices, managed));
  const std::string first(split(addresses, ',').front());
  bool outdated = first.empty();  // an interrupted attempt may have deleted the Service's own slice
  for (const ObjectPtr& item : list.items) {
    const api::discoveryv1::EndpointSlice own(item->root());
    if (own.name() != "kube-dns") continue;
    const ObjectPredicate outdated_service = [first](const api::Object& o) {
      const auto spec = api::corev1::Service(o.root()).spec();
      return spec.selector().empty() && spec.cluster_ip() != first;
    };
    const Ref service = client::resources::kServices.at("kube-system", "kube-dns");
    SKIFF_CO_CHECK(co_await remove_builtin_object(client, service, outdated_service));
    outdated = outdated || own.endpoints()[0].addresses()[0] != first;
  }
  if (!outdated) co_return Result<void>();
  const ObjectPredicate any = [](const api::Object&) { return true; };
  for (const ObjectPtr& item : list.items)
    SKIFF_CO_CHECK(co_await remove_builtin_object(client, slices.of(item->root()), any));
  co_return Result<void>();
}

// The provisioner keeps running without its class, so that existing volumes can be deleted.
Task<Result<void>> sync_storage_class(client::Client* client, bool enabled) {
  const Ref classes{"storage.k8s.io", "v1", "storageclasses"};
  Value document = wellknown::local_path_class();
  const Ref ref = classes.of(document);
  const ObjectPredicate is_builtin = [](const api::Object& o) {
    return StorageClass(o.root()).provisioner() == wellknown::local_path::kProvisioner;
  };
  if (!enabled) co_return co_await remove_builtin_object(client, ref, is_builtin);
  Result<ObjectPtr> present = co_await client->get(ref);
  if (!present && present.error().code == Code::not_found) {
    // As the newest default, it would take the place of the cluster's.
    SKIFF_CO_TRY(const client::List list, co_await client->list(classes, {}));
    const std::vector<api::Ptr<StorageClass>> others(list.items.begin(), list.items.end());
    const auto& keys = api::kDefaultStorageClassAnnotations;
    if (!api::default_class(others, keys).empty()) {
      api::edit<StorageClass>(document).metadata().annotations().erase(keys[0]);
    }
    present = co_await client->create(classes, std::move(document));
  }
  if (!present) co_return present.error();
  co_return Result<void>();
}

Task<Result<void>> sync_once(client::Client* client, const daemon::NodeOptions* options) {
  const bool storage = !options->disabled("local-storage");
  SKIFF_CO_CHECK(co_await sync_storage_class(client, storage));
  const std::string dns = daemon::comma_separated(options->cluster_dns());
  SKIFF_CO_CHECK(co_await sync_dns(client, dns));
  if (options->disabled("servicelb")) {
    SKIFF_CO_CHECK(co_await clear_load_balancer_addresses(client, client::resources::kServices));
  }
  co_return Result<void>();
}

}  // namespace builtins

Task<void> sync_builtins(Env env, client::Client* client, const daemon::NodeOptions* options) {
  return retry_builtin_sync(env, [=] { return builtins::sync_once(client, options); });
}

Task<void> maintain_builtins(Env env, client::Client* client, client::InformerFactory* informers,
                             const daemon::NodeOptions* options) {
  const auto deleted = std::make_shared<Signal>(env.executor);
  const auto due = std::make_shared<bool>(true);
  const client::TypedInformer<builtins::StorageClass> classes(*informers);
  classes.add_handler([deleted, due](const auto& before, const auto& now) {
    if (now || before->name() != "local-path" ||
        before->provisioner() != wellknown::local_path::kRancherProvisioner)
      return;
    *due = true;
    deleted->notify_all();
  });
  for (;;) {
    while (!std::exchange(*due, false)) co_await deleted->wait();
    co_await sync_builtins(env, client, options);
  }
}

}  // namespace skiff::server
