// Registers this node's CSI drivers and publishes them in CSINode and in the Node's topology labels
// and annotation.
#include "skiff/api/views/storage.hpp"
#include "skiff/base/log.hpp"
#include "skiff/base/seconds.hpp"
#include "volumes/csi_volumes.hpp"

namespace skiff::kubelet {
namespace {

using client::resources::kNodes;

const client::Ref kCsiNodes{"storage.k8s.io", "v1", "csinodes"};
constexpr const char* kNodeIds = "csi.volume.kubernetes.io/nodeid";
constexpr int kAttempts = 5;  // others write the same objects

Value csi_node_entry(const std::string& name, const CsiNodeInfo& info) {
  Value entry = Value::object({{"name", name}, {"nodeID", info.node_id}});
  Value keys = Value::array();
  for (const auto& [key, value] : info.topology) keys.push_back(key);
  entry.set("topologyKeys", std::move(keys));
  if (info.max_volumes > 0) {
    entry.set("allocatable", Value::object({{"count", info.max_volumes}}));
  }
  return entry;
}

}  // namespace

Task<void> CsiDrivers::update_allocatable(std::string name) {
  const auto driver = find(name);
  if (!driver) co_return;
  const Result<CsiNodeInfo> info = co_await (*driver)->node_info();
  Result<void> done = info ? Result<void>() : info.error();
  if (info && drivers_.contains(name)) {
    Value entry = csi_node_entry(name, *info);
    done = co_await report(name, std::move(entry));
  }
  if (!done) {
    log::warn("kubelet", "failed to update the volume limit of a CSI driver",
              {{"driver", name}, {"error", done.error()}});
  }
}

// KEP-4876. The CSIDriver objects are watched only once a driver has registered.
Task<void> CsiDrivers::run(TaskGroup* group) {
  while (drivers_.empty()) co_await changed_.wait();
  objects_.add_handler([this](const ObjectPtr&, const ObjectPtr&) { changed_.notify_all(); });
  objects_.start(*group);
  group->spawn("CSI driver publication", publish_late());
  std::map<std::string, TimePoint> updated;
  for (;;) {
    TimePoint next = TimePoint::max();
    std::string due;
    std::erase_if(updated, [this](const auto& entry) { return !drivers_.contains(entry.first); });
    for (const auto& [name, driver] : drivers_) {
      const ObjectPtr object = objects_.get("", name);
      if (!object) continue;
      const std::int64_t period =
          api::storagev1::CSIDriver(object->root()).spec().node_allocatable_update_period_seconds();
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
  return Error{Code::unavailable,
               "driver name " + name + " not found in the list of registered CSI drivers"};
}

Task<Result<void>> CsiDrivers::add(std::string name, std::string socket) {
  const auto driver = std::make_shared<CsiDriver>(env_, name, socket);
  SKIFF_CO_TRY(const CsiNodeInfo info, co_await driver->introduce());
  const Result<void> published = co_await publish(name, info);
  unpublished_.erase(name);
  if (!published) {
    const Code code = published.error().code;
    const bool outage = code == Code::unavailable || code == Code::timeout;
    if (!outage || !options_.autonomous) co_return published;
    unpublished_[name] = info;
  }
  drivers_[name] = driver;
  changed_.notify_all();
  log::info("kubelet", "CSI driver registered", {{"driver", name}, {"socket", socket}});
  co_return Result<void>();
}

Task<Result<void>> CsiDrivers::publish(std::string name, CsiNodeInfo info) {
  SKIFF_CO_CHECK(co_await label_node(&name, &info));
  Value entry = csi_node_entry(name, info);
  co_return co_await report(name, std::move(entry));
}

Task<void> CsiDrivers::publish_late() {
  for (;;) {
    while (unpublished_.empty()) co_await changed_.wait();
    const std::string name = unpublished_.begin()->first;
    const CsiNodeInfo info = unpublished_.begin()->second;
    const Result<void> published = co_await publish(name, info);
    if (published) unpublished_.erase(name);
    if (!published) co_await env_.clock->sleep_for(5s);
  }
}

Task<Result<void>> CsiDrivers::remove(std::string name) {
  unpublished_.erase(name);
  if (drivers_.erase(name) == 0) co_return Result<void>();
  log::info("kubelet", "CSI driver unregistered", {{"driver", name}});
  co_return co_await report(std::move(name), Value());
}

Task<Result<void>> CsiDrivers::report(std::string name, Value entry) {
  const client::Ref ref = kCsiNodes.at("", options_.node_name);
  for (int attempt = 0;; ++attempt) {
    const auto known = co_await client_.get(ref);
    if (!known && known.error().code != Code::not_found) co_return known.error();
    Value document = known ? (**known).root() : Value::object({{"kind", "CSINode"}});
    if (!known) {
      SKIFF_CO_TRY(const ObjectPtr node, co_await client_.get(kNodes.at("", options_.node_name)));
      Value owner = Value::object({{"apiVersion", "v1"}, {"kind", "Node"}});
      owner.set("name", node->name());
      owner.set("uid", node->uid());
      document.set("apiVersion", "storage.k8s.io/v1");
      Value& metadata = document.member("metadata");
      metadata.set("name", options_.node_name);
      metadata.set("ownerReferences", Value::array({std::move(owner)}));
    }
    Value drivers = Value::array();
    for (const Value& d : document["spec"]["drivers"].items()) {
      if (d["name"].as_string() != name) drivers.push_back(d);
    }
    if (!entry.is_null()) drivers.push_back(entry);
    document.member("spec").set("drivers", std::move(drivers));
    Result<ObjectPtr> written = ObjectPtr();
    if (known) {
      written = co_await client_.update(ref, std::move(document));
    } else {
      written = co_await client_.create(kCsiNodes, std::move(document));
    }
    if (written) co_return Result<void>();
    const Code code = written.error().code;
    const bool raced = code == Code::conflict || code == Code::already_exists;
    if (!raced || attempt == kAttempts) co_return written.error();
  }
}

Task<Result<void>> CsiDrivers::label_node(const std::string* name, const CsiNodeInfo* info) {
  const client::Ref ref = kNodes.at("", options_.node_name);
  SKIFF_CO_TRY(const ObjectPtr node, co_await client_.get(ref));
  auto ids = api::parse_json(node->annotations()[kNodeIds].as_string_or("{}"));
  Value all = ids && ids->is_object() ? std::move(*ids) : Value::object();
  all.set(*name, info->node_id);
  Value labels = Value::object();
  for (const auto& [key, value] : info->topology) labels.set(key, value);
  Value metadata = Value::object();
  metadata.set("annotations", Value::object({{kNodeIds, api::to_json(all)}}));
  metadata.set("labels", std::move(labels));
  Value patch = Value::object();
  patch.set("metadata", std::move(metadata));
  const auto written = co_await client_.patch(ref, api::PatchType::merge, std::move(patch));
  co_return written ? Result<void>() : written.error();
}

}  // namespace skiff::kubelet
