// Registers this node's CSI drivers and publishes them in CSINode and in the Node's topology labels
// and annotation.
#include <charconv>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/storage.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/base/text.hpp"
#include "volumes/csi_volumes.hpp"

namespace skiff::kubelet {
namespace {

namespace storagev1 = api::storagev1;

constexpr const char* kNodeIds = "csi.volume.kubernetes.io/nodeid";
constexpr int kMaxRetries = 5;  // after conflicts

Document<storagev1::CSINodeDriver> csi_node_entry(const std::string& name,
                                                  const CsiNodeInfo& info) {
  Document<storagev1::CSINodeDriver> entry;
  const auto editor = entry.edit().set_name(name).set_node_id(info.node_id);
  editor.topology_keys().reset();
  for (const auto& [key, value] : info.topology) editor.topology_keys().add(key);
  if (info.max_volumes > 0)
    editor.allocatable().set_count(std::min<std::int64_t>(info.max_volumes, INT32_MAX));
  return entry;
}

// The highest of the `versions`, such as "v1.2" or "1.0.0-rc", that is 1.x; zeros if none is.
std::array<std::uint32_t, 3> highest_csi_version(const std::vector<std::string>& versions) {
  std::array<std::uint32_t, 3> highest{};
  for (const std::string& version : versions) {
    std::string_view rest = trim(version);
    if (rest.starts_with('v')) rest.remove_prefix(1);
    std::array<std::uint32_t, 3> numbers{};
    std::size_t count = 0;
    for (; count < numbers.size(); ++count) {
      const std::string_view part = next_token(rest, '.');
      if (std::from_chars(part.begin(), part.end(), numbers[count]).ec != std::errc()) break;
    }
    if (count >= 2 && numbers[0] == 1) highest = std::max(highest, numbers);
  }
  return highest;
}

}  // namespace

Task<void> CsiDrivers::update_allocatable(std::string name) {
  const auto driver = find(name);
  if (!driver) co_return;
  const Result<CsiNodeInfo> info = co_await (*driver)->node_info();
  Result<void> done = info ? Result<void>() : info.error();
  if (info && drivers_.contains(name)) done = co_await update_csi_node(name, &*info);
  if (!done) {
    log::warn("kubelet", "failed to update the volume limit of a CSI driver",
              {{"driver", name}, {"error", done.error()}});
  }
}

// KEP-4876. The CSIDriver objects are watched only once a driver has registered.
Task<void> CsiDrivers::run(TaskGroup* group) {
  group->spawn("CSI driver publication", retry_publication());
  while (drivers_.empty()) co_await changed_.wait();
  csi_driver_objects_.add_handler([this](const auto&, const auto&) { changed_.notify_all(); });
  informer_.start(*group);
  std::map<std::string, TimePoint> updated;
  for (;;) {
    TimePoint next = TimePoint::max();
    std::string due;
    std::erase_if(updated, [this](const auto& entry) { return !drivers_.contains(entry.first); });
    for (const auto& [name, driver] : drivers_) {
      const auto object = csi_driver_objects_.get("", name);
      if (!object) continue;
      const std::int64_t period = object->spec().node_allocatable_update_period_seconds();
      const TimePoint at =
          updated.try_emplace(name, env_.clock->now()).first->second + clamped_seconds(period);
      if (period > 0 && at < next) std::tie(next, due) = std::tie(at, name);
    }
    if (due.empty()) {
      co_await changed_.wait();
    } else if (next > env_.clock->now()) {
      co_await race(changed_.wait(), env_.clock->sleep_until(next));
    } else {
      co_await update_allocatable(due);
      updated[due] = env_.clock->now();
    }
  }
}

Result<std::shared_ptr<CsiDriver>> CsiDrivers::find(const std::string& name) const {
  const auto it = drivers_.find(name);
  if (it != drivers_.end()) return it->second;
  return unavailable("driver name " + name + " not found in the list of registered CSI drivers");
}

Task<Result<void>> CsiDrivers::add(Plugin plugin) {
  const std::string &name = plugin.name, &socket = plugin.endpoint;
  const auto version = highest_csi_version(plugin.versions);
  if (version[0] == 0) {
    co_return invalid(fmt::format("the driver has the CSI versions [{}], but 1.x is required",
                                  join(plugin.versions, " ")));
  }
  if (versions_.contains(name) && versions_.at(name) >= version)
    co_return invalid("another driver with this name and no lower version is registered");
  const auto driver = std::make_shared<CsiDriver>(env_, name, socket);
  SKIFF_CO_TRY(const CsiNodeInfo info, co_await driver->initialize());
  const Result<void> published = co_await publish(name, info);
  unpublished_.erase(name);
  if (!published) {
    const Code code = published.error().code;
    const bool outage = code == Code::unavailable || code == Code::timeout;
    if (!outage || !options_.has_offline_cache) co_return published;
    unpublished_[name] = info;
  }
  drivers_[name] = driver;
  node_infos_[name] = info;
  versions_[name] = version;
  changed_.notify_all();
  log::info("kubelet", "CSI driver registered", {{"driver", name}, {"socket", socket}});
  co_return Result<void>();
}

Task<Result<void>> CsiDrivers::publish(std::string name, CsiNodeInfo info) {
  SKIFF_CO_CHECK(co_await label_node(&name, &info));
  co_return co_await update_csi_node(name, &info);
}

Task<void> CsiDrivers::retry_publication() {
  for (;;) {
    while (unpublished_.empty() && has_csi_node_) co_await changed_.wait();
    if (!has_csi_node_) {
      has_csi_node_ = (co_await update_csi_node("", nullptr)).has_value();
      if (!has_csi_node_) co_await env_.clock->sleep_for(5s);
      continue;
    }
    const std::string name = unpublished_.begin()->first;
    const CsiNodeInfo info = unpublished_.begin()->second;
    const Result<void> published = co_await publish(name, info);
    if (published) unpublished_.erase(name);
    if (!published) co_await env_.clock->sleep_for(5s);
  }
}

Task<Result<void>> CsiDrivers::remove(std::string name) {
  unpublished_.erase(name);
  node_infos_.erase(name);
  versions_.erase(name);
  if (drivers_.erase(name) == 0) co_return Result<void>();
  log::info("kubelet", "CSI driver unregistered", {{"driver", name}});
  SKIFF_CO_CHECK(co_await update_csi_node(name, nullptr));
  co_return co_await label_node(&name, nullptr);
}

Task<Result<void>> CsiDrivers::update_csi_node(std::string name, const CsiNodeInfo* info) {
  const client::Resource<storagev1::CSINode> csi_nodes(client_);
  const client::Resource<corev1::Node> nodes(client_);
  const api::NamespacedName key{"", options_.node_name};
  for (int attempt = 0;; ++attempt) {
    const auto known = co_await csi_nodes.get(key);
    if (!known && known.error().code != Code::not_found) co_return known.error();
    Document<storagev1::CSINode> next;
    if (known) next = Document(**known);
    // The CSINode of an earlier Node of this name would be deleted as garbage.
    SKIFF_CO_TRY(const auto node, co_await nodes.get(key));
    const auto owners = next.edit().metadata().set_name(key.name).owner_references();
    owners.reset();
    owners.add().set_api_version("v1").set_kind("Node").set_name(node->name()).set_uid(node->uid());
    const auto drivers = next.edit().spec().drivers();
    drivers.erase_if([&](auto driver) { return driver.name() == name; });
    if (drivers.view().empty()) drivers.reset();
    if (info != nullptr) drivers.add(csi_node_entry(name, *info));
    auto writing = known ? csi_nodes.update(std::move(next)) : csi_nodes.create(std::move(next));
    const auto written = co_await std::move(writing);
    if (written) co_return Result<void>();
    const Code code = written.error().code;
    const bool raced = code == Code::conflict || code == Code::already_exists;
    if (!raced || attempt == kMaxRetries) co_return written.error();
  }
}

Task<Result<void>> CsiDrivers::label_node(const std::string* name, const CsiNodeInfo* info) {
  const client::Resource<corev1::Node> nodes(client_);
  const api::NamespacedName node_key{"", options_.node_name};
  const KeyedMutex::Lock lock = co_await annotating_.lock(node_key.name);
  SKIFF_CO_TRY(const auto node, co_await nodes.get(node_key));
  auto ids = api::parse_json(node->annotations()[kNodeIds]);
  Value node_ids = ids && ids->is_object() ? std::move(*ids) : Value::object();
  Document<corev1::Node> patch;
  const auto metadata = patch.edit().metadata();
  if (info == nullptr) {
    node_ids.erase(*name);
  } else {
    node_ids.set(*name, info->node_id);
    for (const auto& [key, value] : info->topology) {
      if (node->labels().contains(key) && node->labels()[key] != value) {
        co_return invalid(
            fmt::format("the driver's topology {}={} differs from the node's label", key, value));
      }
      metadata.labels().set(key, value);
    }
  }
  Value annotations = Value::object();  // null in a merge patch removes one
  annotations.set(kNodeIds, node_ids.empty() ? Value() : Value(api::to_json(node_ids)));
  metadata.set_annotations(api::MapView<std::string>(annotations));
  const auto written = co_await nodes.patch(node_key, api::PatchType::merge, std::move(patch));
  co_return written ? Result<void>() : written.error();
}

}  // namespace skiff::kubelet
