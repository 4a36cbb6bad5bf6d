#include "common/system_config_map.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::apiserver {
namespace {

constexpr const char* kSystemNamespace = "kube-system";

Task<Result<void>> write_config_map(registry::Registry* registry, std::string name,
                                    const ConfigMapData* wanted, WallTime now) {
  registry::Target target{api::find_resource("", "v1", "configmaps"), kSystemNamespace, name, ""};
  const auto item = registry->get(target);
  using api::corev1::ConfigMap;
  api::Document<ConfigMap> map;
  if (item) {
    map = api::Document<ConfigMap>(registry::object_of(*item)->root());
  } else {
    map.edit().metadata().set_name(name).set_namespace(kSystemNamespace);
  }
  const api::Value data = (*wanted)(map->data().json(), now);
  if (data == map->data().json()) co_return Result<void>();
  map.edit().set_data(api::MapView<std::string>(data));
  api::Value doc = std::move(map).release();
  if (item) {
    SKIFF_CO_CHECK(co_await registry->update(target, std::move(doc), own_write_context()));
  } else {
    target.name.clear();
    SKIFF_CO_CHECK(co_await registry->create(target, std::move(doc), own_write_context()));
  }
  co_return Result<void>();
}

}  // namespace

registry::WriteContext own_write_context() {
  registry::WriteContext context;
  context.user = std::make_shared<registry::User>(
      registry::User{.name = "system:apiserver", .groups = {"system:masters"}});
  return context;
}

Task<void> sync_system_config_map(Env env, registry::Registry* registry, std::string name,
                                  ConfigMapData wanted) {
  store::KeyWatch watch(*env.clock, registry->store(),
                        fmt::format("/core/configmaps/{}/{}", kSystemNamespace, name));
  for (Backoff backoff(1s, 1min);;) {
    const auto done = co_await write_config_map(registry, name, &wanted, env.clock->wall());
    if (!done) {
      // Another server wrote first, or there is no leader.
      log::debug("apiserver", "failed to write a ConfigMap; retrying",
                 {{"name", name}, {"error", done.error()}});
      co_await env.clock->sleep_for(backoff.next());
      continue;
    }
    backoff.reset();
    co_await watch.changed();
  }
}

}  // namespace skiff::apiserver
