#include "volumes/local_volumes.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/base/log.hpp"

namespace skiff::kubelet {
namespace {

using api::ObjectPtr;
using api::Value;
using client::resources::kPersistentVolumes;

constexpr const char* kFinalizer = "skiff.io/local-path";

client::ListOptions on_node(const std::string& node) {
  client::ListOptions options;
  options.label_selector = "skiff.io/node=" + node;
  return options;
}

bool waits(const api::Object& volume) {
  return volume.deleting() &&
         std::ranges::any_of(volume.metadata()["finalizers"].items(),
                             [](const Value& f) { return f.as_string() == kFinalizer; });
}

}  // namespace

LocalVolumes::LocalVolumes(Env env, client::Client& client, const std::string& node,
                           std::string directory)
    : env_(env),
      client_(client),
      informers_(env, client),
      volumes_(informers_.get(kPersistentVolumes, on_node(node))),
      directory_(std::move(directory)) {}

void LocalVolumes::start(TaskGroup& group) {
  client::run_reconciler(env_, group, *this, informers_);
  informers_.start(group);
}

void LocalVolumes::watch(client::WorkQueue& queue) {
  volumes_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
    if (current && waits(*current)) queue.add(current->key());
  });
}

Task<Result<client::Outcome>> LocalVolumes::reconcile(api::NamespacedName key) {
  client::Outcome outcome;
  const ObjectPtr volume = volumes_.get(key);
  if (!volume || !waits(*volume)) co_return outcome;
  // Derive the path from the name, which has no slash. Never trust the path in the PV.
  const std::string path = directory_ + "/" + key.name;
  auto remove = [path]() -> Result<void> {
    std::error_code ec;
    std::filesystem::remove_all(path, ec);
    if (ec) return errno_error(ec.value(), "remove " + path);
    return {};
  };
  SKIFF_CO_CHECK(co_await env_.blocking->run(std::move(remove)));
  Value next = volume->root();
  auto& finalizers = next.member("metadata").member("finalizers").mutable_items();
  std::erase_if(finalizers, [](const Value& f) { return f.as_string() == kFinalizer; });
  const bool last = finalizers.empty();
  const client::Ref at = kPersistentVolumes.at(key);
  const auto written = co_await client_.update(at, std::move(next));
  if (!written && written.error().code != Code::not_found) co_return written.error();
  if (written && !last) outcome.wrote(volumes_, **written);
  if (written && last) outcome.removed(volumes_, *volume);
  log::info("kubelet", "removed local volume directory", {{"volume", key.name}});
  co_return outcome;
}

}  // namespace skiff::kubelet
