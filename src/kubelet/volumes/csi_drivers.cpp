// Registers this node's CSI drivers and publishes them in CSINode and in the Node's topology labels
// and annotation.
#include "skiff/base/log.hpp"
#include "volumes/csi_volumes.hpp"

namespace skiff::kubelet {
namespace {

using client::resources::kNodes;

const client::Ref kCsiNodes{"storage.k8s.io", "v1", "csinodes"};
constexpr const char* kNodeIds = "csi.volume.kubernetes.io/nodeid";
constexpr int kAttempts = 5;  // others write the same objects

}  // namespace

Result<std::shared_ptr<CsiDriver>> CsiDrivers::find(const std::string& name) const {
  const auto it = drivers_.find(name);
  if (it != drivers_.end()) return it->second;
  return Error{Code::unavailable,
               "driver name " + name + " not found in the list of registered CSI drivers"};
}

Task<Result<void>> CsiDrivers::add(std::string name, std::string socket) {
  const auto driver = std::make_shared<CsiDriver>(env_, name, socket);
  SKIFF_CO_TRY(const CsiNodeInfo info, co_await driver->introduce());
  SKIFF_CO_CHECK(co_await label_node(&name, &info));
  Value entry = Value::object({{"name", name}, {"nodeID", info.node_id}});
  Value keys = Value::array();
  for (const auto& [key, value] : info.topology) keys.push_back(key);
  entry.set("topologyKeys", std::move(keys));
  if (info.max_volumes > 0) {
    entry.set("allocatable", Value::object({{"count", info.max_volumes}}));
  }
  SKIFF_CO_CHECK(co_await report(name, std::move(entry)));
  drivers_[name] = driver;
  log::info("kubelet", "CSI driver registered", {{"driver", name}, {"socket", socket}});
  co_return Result<void>();
}

Task<Result<void>> CsiDrivers::remove(std::string name) {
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
