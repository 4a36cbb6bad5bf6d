#include "skiff/program/membership/kubernetes_release.hpp"

#include "raft_membership.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/settings.hpp"
#include "skiff/storage/store/transaction.hpp"
#include "startup_retry.hpp"

namespace skiff::membership {
namespace {

using api::Release;

constexpr std::string_view kReleaseKey = "/skiff/kubernetes-release";  // the value is "1.35"
// The release of a cluster without that key. It must never change.
constexpr Release kUnrecordedRelease{36};
constexpr std::size_t kMaxListedObjects = 20;

struct RecordedRelease {
  Release release = kUnrecordedRelease;
  store::Revision revision = 0;
};

Result<RecordedRelease> read_release(const store::Store& store) {
  const auto item = store.get(kReleaseKey);
  if (!item && item.error().code == Code::not_found) return RecordedRelease();
  if (!item) return item.error();
  const auto release = api::parse_release((*item)->value);
  if (release) return RecordedRelease{*release, (*item)->modified};
  return Error{Code::conflict, "the cluster is at Kubernetes " + (*item)->value +
                                   ", which this version of skiff does not support; start the "
                                   "version that last ran it"};
}

Result<std::vector<store::ItemPtr>> stored_objects(const store::Store& store,
                                                   const api::Resource& resource) {
  SKIFF_TRY(store::Page page, store.range(registry::key_range({&resource, "", "", ""})));
  return std::move(page.items);
}

// The release with which each member of a Raft cluster last started, by server name.
Result<std::map<std::string, Release>> releases_of_servers(const store::Store& store) {
  SKIFF_TRY(const store::Page page, store.range(store::Range::prefix(kServerRecords)));
  std::map<std::string, Release> out;
  for (const store::ItemPtr& item : page.items) {
    SKIFF_TRY(const ServerRecord server, ServerRecord::parse(item->value));
    if (const auto release = api::release_of(server.version)) out.emplace(server.name, *release);
  }
  return out;
}

// A controller would create it again, so an administrator could not remove it as an obstacle.
bool is_derived(const api::Resource& resource, const api::Value& doc) {
  const auto metadata = api::object_meta(doc);
  if (resource.is("networking.k8s.io", "servicecidrs")) return metadata.name() == "kubernetes";
  if (resource.is("networking.k8s.io", "ipaddresses"))
    return metadata.labels()["ipaddress.kubernetes.io/managed-by"] == "ipallocator.k8s.io";
  return resource.is("certificates.k8s.io", "clustertrustbundles") &&
         metadata.name().starts_with("kubernetes.io:kube-apiserver-serving:");
}

// One line for each stored object that `target` could not serve as it is.
Result<std::vector<std::string>> find_unsupported_objects(const store::Store& store,
                                                          const api::Emulation& target) {
  const api::UnsupportedFields unsupported(target);
  std::vector<std::string> out;
  for (const api::Resource& resource : api::resources()) {
    if (registry::is_stored_as_other(resource)) continue;
    SKIFF_TRY(const auto items, stored_objects(store, resource));
    const bool served = api::has_resource(target.release, resource);
    for (const store::ItemPtr& item : items) {
      SKIFF_TRY(api::Value doc,
                api::parse_stored_json(registry::checked_item(resource, item)->value));
      const auto metadata = api::object_meta(doc);
      const std::string ns = resource.namespaced ? metadata.namespace_() + "/" : "";
      const std::string name = std::string(resource.kind) + " " + ns + metadata.name();
      if (is_derived(resource, doc)) continue;
      if (!served) {
        out.push_back(name + " (its kind does not exist)");
      } else if (const auto fields = unsupported.find(resource, std::move(doc)); !fields.empty()) {
        out.push_back(name + " (" + join(fields, ", ") + ")");
      }
    }
  }
  return out;
}

Result<void> check_move(const store::Store& store, Release from, const api::Emulation& target) {
  const Release to = target.release;
  const auto refuse = [&](const std::string& reason) {
    return Error{Code::conflict, "failed to move the cluster from Kubernetes " + from.text() +
                                     " to " + to.text() + ": " + reason};
  };
  if (std::abs(to.minor - from.minor) > 1) {
    const Release next{from.minor + (to > from ? 1 : -1)};
    return refuse("it moves one version at a time; start with --emulated-version " + next.text() +
                  " first");
  }
  SKIFF_TRY(const auto servers, releases_of_servers(store));
  for (const auto& [name, release] : servers) {
    if (std::abs(to.minor - release.minor) <= 1) continue;
    return refuse("the server " + name + " is still at " + release.text() + "; restart it at " +
                  from.text() + " or remove it first");
  }
  if (to > from) return {};
  SKIFF_CHECK(api::emulate({from}));  // the objects are read with the schema that wrote them
  SKIFF_TRY(std::vector<std::string> obstacles, find_unsupported_objects(store, target));
  if (obstacles.empty()) return {};
  if (const std::size_t count = obstacles.size(); count > kMaxListedObjects) {
    obstacles.resize(kMaxListedObjects);
    obstacles.push_back(fmt::format("and {} more", count - kMaxListedObjects));
  }
  return refuse("these objects use what " + to.text() + " lacks: " + join(obstacles, ", ") +
                "; start with --emulated-version " + from.text() + " and change or delete them");
}

// Whether the server can start with `wanted` and leave the cluster's release as it is. That
// includes a server that has not been moved yet, and restarts during a move.
Result<bool> needs_no_move(const store::Store& store, const std::string& server, Release wanted) {
  SKIFF_TRY(const RecordedRelease cluster, read_release(store));
  if (wanted == cluster.release) return true;
  SKIFF_TRY(const auto servers, releases_of_servers(store));
  const auto own = servers.find(server);
  return servers.size() > 1 && own != servers.end() && own->second == wanted &&
         std::abs(wanted.minor - cluster.release.minor) == 1;
}

Result<bool> is_new_cluster(const store::Store& store) {
  SKIFF_TRY(const auto namespaces,
            stored_objects(store, *api::find_resource("", "v1", "namespaces")));
  return namespaces.empty();
}

Result<void> apply_emulation(const api::Emulation& target) {
  return annotate(api::emulate(target), "--feature-gates");
}

Task<Result<void>> move_cluster(Env env, store::Store* store, std::string server,
                                api::Emulation target) {
  bool logged = false;
  for (StartupRetry retry(*env.clock, "record the Kubernetes version");;) {
    const Result<store::Revision> current = co_await store->barrier();
    if (!current) {
      if (!std::exchange(logged, true))
        log::info("membership", "waiting for a quorum to change the Kubernetes version");
      co_await env.clock->sleep_for(100ms);  // without a limit: the others may need this vote
      continue;
    }
    SKIFF_CO_TRY(const bool done, needs_no_move(*store, server, target.release));
    if (done) co_return Result<void>();
    SKIFF_CO_TRY(const RecordedRelease recorded, read_release(*store));
    SKIFF_CO_TRY(const bool is_empty, is_new_cluster(*store));
    const bool is_new = is_empty && recorded.revision == 0;
    if (!is_new) SKIFF_CO_CHECK(check_move(*store, recorded.release, target));
    const auto written = co_await store->commit_one({.key = std::string(kReleaseKey),
                                                     .value = target.release.text(),
                                                     .expect = recorded.revision});
    if (written) {
      if (!is_new) {
        log::info("membership", "moved the cluster to another Kubernetes version",
                  {{"from", recorded.release.text()}, {"to", target.release.text()}});
      }
      co_return Result<void>();
    }
    if (store::is_rejection(written.error())) continue;  // another server was first
    SKIFF_CO_CHECK(co_await retry.wait_for_store(store, written.error()));
  }
}

struct ReleaseParser {
  Result<Release> operator()(std::string_view text) const { return api::parse_release(text); }
  static std::string text(Release release) { return release.text(); }
};

struct GatesParser {
  Result<api::GateSettings> operator()(std::string_view text) const {
    return api::parse_gate_settings(text);
  }
  static std::string text(const api::GateSettings& gates) {
    std::vector<std::string> parts;
    for (const auto& [name, enabled] : gates) parts.push_back(fmt::format("{}={}", name, enabled));
    return skiff::join(parts, ",");
  }
};

}  // namespace

void ReleaseOptions::add_flags(cmdutil::Flags& f) {
  f.add("emulated-version", &release, "VERSION",
        fmt::format("Kubernetes version to behave as, from {} to {}; an existing cluster can move "
                    "by one version (default: the cluster's version, or {} for a new cluster)",
                    api::kOldestRelease.text(), api::kNewestRelease.text(),
                    api::kDefaultRelease.text()),
        daemon::empty_means(release, ReleaseParser()));
  f.add("feature-gates", &gates, "NAME=BOOL,...",
        "Kubernetes features to enable or disable (default: as in the emulated version)",
        GatesParser());
}

Result<void> ReleaseOptions::check() const {
  for (const auto& [name, enabled] : gates) {
    Result<void> valid = api::check_gate(release.value_or(api::kDefaultRelease), name, enabled);
    for (Release other = api::kOldestRelease; !release && other <= api::kNewestRelease;
         ++other.minor) {
      if (api::check_gate(other, name, enabled)) valid = Result<void>();
    }
    if (!valid) return annotate(valid.error(), "--feature-gates");
  }
  return {};
}

std::string ReleaseOptions::gates_text() const { return GatesParser::text(gates); }

Result<void> assume_release(const ReleaseOptions& options) {
  return options.release ? api::emulate({*options.release}) : Result<void>();
}

Task<Result<void>> select_release(Env env, store::Store* store, std::string server_name,
                                  ReleaseOptions options) {
  static_assert(api::kDefaultRelease == kUnrecordedRelease,
                "a new cluster must now record the default release");
  SKIFF_CO_TRY(const RecordedRelease recorded, read_release(*store));
  const api::Emulation target{options.release.value_or(recorded.release), options.gates};
  if (options.release) {
    SKIFF_CO_CHECK(apply_emulation(target));  // a wrong gate must not leave the cluster moved
    SKIFF_CO_TRY(const bool stays, needs_no_move(*store, server_name, target.release));
    if (!stays) SKIFF_CO_CHECK(co_await move_cluster(env, store, server_name, target));
  }
  co_return apply_emulation(target);
}

store::ItemPtr release_item(Release release, store::Revision revision) {
  auto item = std::make_shared<store::Item>();
  item->key = kReleaseKey;
  item->value = release.text();
  item->created = item->modified = revision;
  return item;
}

}  // namespace skiff::membership
