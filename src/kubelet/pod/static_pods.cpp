#include "pod/static_pods.hpp"

#include <filesystem>
#include <fstream>
#include <sstream>

#include "skiff/api/codec.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/linux/directory_watcher.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;
using client::resources::kNodes;
using client::resources::kPods;

constexpr const char* kHash = "kubernetes.io/config.hash";
constexpr const char* kMirror = "kubernetes.io/config.mirror";
constexpr const char* kSource = "kubernetes.io/config.source";
constexpr Duration kSettleDelay = 100ms;  // editors write in several steps
constexpr Duration kStaticPodRetryDelay = 10s;
constexpr std::size_t kMaxManifest = 1 << 20;

bool is_manifest(const fs::path& path) {
  const std::string end = path.extension();
  return !path.filename().string().starts_with('.') &&
         (end == ".yaml" || end == ".yml" || end == ".json");
}

}  // namespace

Result<Value> static_pod(std::string_view text, const std::string& node) {
  SKIFF_TRY(Value pod, api::parse_yaml(text));
  if (pod["kind"].as_string() != "Pod" || pod["metadata"]["name"].as_string().empty()) {
    return Error{Code::invalid, "the manifest must be a Pod with a name"};
  }
  SKIFF_CHECK(api::decode(*api::find_resource("", "v1", "pods")->type, pod, nullptr));
  const std::string hash = pki::sha256_hex(text).substr(0, 32);
  Value& metadata = pod.member("metadata");
  metadata.set("name", metadata["name"].as_string() + "-" + node);
  if (metadata["namespace"].as_string().empty()) metadata.set("namespace", "default");
  Value& annotations = metadata.member("annotations");
  annotations.set(kHash, hash);
  annotations.set(kMirror, hash);
  annotations.set(kSource, "file");
  Value& spec = pod.member("spec");
  spec.set("nodeName", node);
  // Static pods tolerate all NoExecute taints.
  spec.member("tolerations")
      .push_back(Value::object({{"operator", "Exists"}, {"effect", "NoExecute"}}));
  pod.erase("status");
  return pod;
}

StaticPods::StaticPods(Env env, client::Client& client, client::Informer& pods,
                       const Options& options)
    : env_(env), client_(client), pods_(pods), options_(options), changed_(env.executor) {}

StaticPods::Manifests StaticPods::read(const std::string& directory, const std::string& node) {
  Manifests out;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(directory, ec)) {
    if (!is_manifest(entry.path()) || entry.file_size(ec) > kMaxManifest) continue;
    std::ifstream in(entry.path());
    std::stringstream text;
    text << in.rdbuf();
    Result<Value> pod = static_pod(text.str(), node);
    if (!pod) {
      log::warn("kubelet", "invalid static pod manifest",
                {{"file", entry.path().string()}, {"error", pod.error()}});
      continue;
    }
    const Value& m = (*pod)["metadata"];
    const std::string key = m["namespace"].as_string() + "/" + m["name"].as_string();
    out[key] = std::move(*pod);
  }
  return out;
}

Task<void> StaticPods::reconcile() {
  auto read_files = [directory = options_.static_pods, node = options_.node_name] {
    return read(directory, node);
  };
  Manifests wanted = co_await env_.blocking->run(std::move(read_files));
  const auto here = pods_.all();  // a copy: the cache goes on changing
  for (const auto& [key, pod] : here) {
    if (pod->annotations()[kSource].as_string() != "file") continue;
    const auto it = wanted.find(pod->key().to_string());
    const bool same = it != wanted.end() &&
                      it->second["metadata"]["annotations"][kHash] == pod->annotations()[kHash];
    if (it != wanted.end() && (same || pod->deleting())) wanted.erase(it);
    if (same || pod->deleting()) continue;
    const client::Ref ref = kPods.at(pod->key());
    co_await client_.remove(ref);
    if (it != wanted.end()) wanted.erase(it);  // recreated after this one is deleted
  }
  if (wanted.empty()) co_return;
  const auto node = co_await client_.get(kNodes.at("", options_.node_name));
  for (auto& [key, pod] : wanted) {
    if (node) {
      Value owner = Value::object({{"apiVersion", "v1"}, {"kind", "Node"}, {"controller", true}});
      owner.set("name", options_.node_name);
      owner.set("uid", (*node)->uid());
      pod.member("metadata").set("ownerReferences", Value::array({std::move(owner)}));
    }
    const client::Ref ref = kPods.at(pod["metadata"]["namespace"].as_string(), "");
    Value document = std::move(pod);
    const auto created = co_await client_.create(ref, std::move(document));
    if (!created && created.error().code != Code::already_exists) {
      log::warn("kubelet", "failed to create static pod",
                {{"pod", key}, {"error", created.error()}});
    }
  }
}

Task<void> StaticPods::run() {
  if (options_.static_pods.empty()) co_return;
  std::error_code ec;
  fs::create_directories(options_.static_pods, ec);
  sys::DirectoryWatcher notices(env_);
  const bool watched = notices.watch({options_.static_pods});
  pods_.add_handler([this](const ObjectPtr& old, const ObjectPtr& now) {
    if (old && !now && old->annotations()[kSource].as_string() == "file") changed_.notify_all();
  });
  // Poll if no inotify watch is available.
  const std::optional<Duration> limit =
      watched ? std::nullopt : std::optional<Duration>(kStaticPodRetryDelay);
  for (;;) {
    co_await reconcile();
    auto files = notices.changed(limit);
    co_await race_for(std::move(files), changed_.wait());
    co_await env_.clock->sleep_for(kSettleDelay);
  }
}

}  // namespace skiff::kubelet
