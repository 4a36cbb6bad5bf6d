#include "csi.hpp"

#include <filesystem>

#include "skiff/lib/grpc/message.hpp"

namespace skiff::sim {
namespace {

using api::Value;

// The plugin's information and the requests for volumes all have these.
struct CsiStrings {
  std::string first, second, fourth;
  void proto_fields(grpc::Fields& f) { f(1, first)(2, second)(4, fourth); }
};

const client::Ref kAttachments{"storage.k8s.io", "v1", "volumeattachments"};

Task<void> patch(client::Client* client, client::Ref ref, Value change) {
  (void)co_await client->patch(std::move(ref), api::PatchType::merge, std::move(change));
}

Value with_finalizers(const api::Object& object, Value finalizers) {
  Value metadata = Value::object({{"resourceVersion", object.resource_version()}});
  metadata.set("finalizers", std::move(finalizers));
  return Value::object({{"metadata", std::move(metadata)}});
}

// Takes one step: adds the finalizer, attaches, or detaches and removes the finalizer.
Task<void> advance(client::Client* client, api::ObjectPtr attachment, Disks* disks,
                   Monitor* monitor) {
  const Value& spec = (*attachment)["spec"];
  const auto& node = spec["nodeName"].as_string();
  Disk& disk = (*disks)[spec["source"]["persistentVolumeName"].as_string()];
  client::Ref ref = kAttachments.at(attachment->key());
  Value change;
  if (attachment->deleting()) {
    monitor->poll();
    if (disk.node == node && disk.staged && !monitor->may_force_detach(attachment->uid())) {
      monitor->violation("detach: a disk was detached from " + node + " while it was mounted");
    }
    if (disk.node == node) disk = Disk();
    change = with_finalizers(*attachment, Value());
  } else if (attachment->metadata()["finalizers"].empty()) {
    change = with_finalizers(*attachment, Value::array({Value("external-attacher/disks-test")}));
  } else if (disk.node.empty() || disk.node == node) {
    disk.node = node;
    ref.subresource = "status";
    change.member("status").set("attached", true);
  } else {
    co_return;
  }
  co_await patch(client, std::move(ref), std::move(change));
}

}  // namespace

CsiNodePlugin::CsiNodePlugin(Env env, std::string node, Disks& disks, Monitor& monitor,
                             ServiceFaults& faults)
    : node_(std::move(node)),
      disks_(disks),
      monitor_(monitor),
      faults_(faults),
      server_(env, methods()) {}

std::map<std::string, grpc::Server::Method> CsiNodePlugin::methods() {
  std::map<std::string, grpc::Server::Method> out;
  const auto add = [&](const std::string& service, const std::string& method) {
    out[service + method] = [this, method](std::string request) {
      return handle(method, std::move(request));
    };
  };
  for (const char* method : {"GetInfo", "NotifyRegistrationStatus"}) {
    add("/pluginregistration.Registration/", method);
  }
  for (const char* method : {"NodeGetCapabilities", "NodeGetInfo", "NodeStageVolume",
                             "NodeUnstageVolume", "NodePublishVolume", "NodeUnpublishVolume"}) {
    add("/csi.v1.Node/", method);
  }
  return out;
}

Task<Result<std::string>> CsiNodePlugin::handle(std::string method, std::string request) {
  if (method == "GetInfo") {
    co_return grpc::encode(CsiStrings{"CSIPlugin", "disks.test", "1.0.0"});
  }
  if (method == "NodeGetInfo") co_return grpc::encode(grpc::StringValue{node_});
  if (method == "NodeGetCapabilities") {
    constexpr int kStageUnstage = 1;
    co_return grpc::encode(grpc::Wrapper<grpc::Wrapper<grpc::Int64Value>>{{{kStageUnstage}}});
  }
  if (method == "NotifyRegistrationStatus") co_return std::string();
  // A call takes effect at once, so it can also fail after it has done its work.
  SKIFF_CO_CHECK(change_disk(method, request));
  SKIFF_CO_CHECK(co_await faults_.call());
  co_return std::string();
}

Result<void> CsiNodePlugin::change_disk(const std::string& method, const std::string& request) {
  SKIFF_TRY(const auto fields, grpc::decode<CsiStrings>(request));
  monitor_.note(node_ + " " + method);
  Disk& disk = disks_[fields.first];
  const bool undoes = method.starts_with("NodeUn");
  if (disk.node != node_) {
    return undoes ? Result<void>() : Error{Code::not_found, "the disk is not attached"};
  }
  if (method == "NodeStageVolume") disk.staged = true;
  if (method == "NodeUnpublishVolume") disk.targets.erase(fields.second);
  if (method == "NodePublishVolume") {
    if (!disk.staged) monitor_.violation("csi: a disk was published before it was staged");
    std::error_code ec;  // the specification leaves creating the target to the driver
    std::filesystem::create_directories(fields.fourth, ec);
    if (ec) return unavailable("failed to create the target: " + ec.message());
    disk.targets.insert(fields.fourth);
  }
  if (method == "NodeUnstageVolume") {
    if (!disk.targets.empty()) monitor_.violation("csi: a published disk was unstaged");
    disk.staged = false;
  }
  return {};
}

Task<void> run_attacher(Env env, client::Client* client, Disks* disks, Monitor* monitor) {
  const client::ListOptions all;
  for (;;) {
    co_await env.clock->sleep_for(7s);
    const Result<client::List> list = co_await client->list(kAttachments, all);
    for (const api::ObjectPtr& attachment : list.value().items) {
      if (!attachment->deleting() && (*attachment)["status"]["attached"].as_bool()) continue;
      co_await advance(client, attachment, disks, monitor);
    }
  }
}

}  // namespace skiff::sim
