// Auto-deploying manifests: keeps the cluster in sync with the manifests directory.
//
// Files are applied at startup and on change, with forced server-side apply as the field manager
// "skiff-manifests". Objects removed from a file, or whose file is removed, are deleted unless
// another file contains them or they were recreated by another client. As in k3s, each file has an
// Addon (k3s.cattle.io/v1) in kube-system, whose status and Events report results and errors. See
// docs/guides/manifests-and-helm.md.
//
// Each server handles its own directories.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "server/manifest_files.hpp"
#include "skiff/client/reconcile.hpp"
#include "skiff/registry/direct_client.hpp"

namespace skiff::app {

class ManifestController {
 public:
  struct Options {
    std::vector<std::string> directories;
    std::string record;  // the file that remembers what was applied from here
  };
  // `registry` outlives this, and this the group given to start().
  ManifestController(Env env, registry::Registry& registry, Options options);

  void start(TaskGroup& group);
  // Reconciles the cluster with `seen`. Returns false after a retryable failure. Called by tests
  // and by the task that start() spawns.
  Task<bool> sync_files(ManifestFiles seen);

 private:
  struct Outcome {
    std::vector<ManifestObject> objects;  // the objects applied from the file
    std::string reason;                   // "" when everything was applied
    std::string message;                  // what went wrong, or what the API server warned of
    bool may_recover = false;
  };
  Task<void> run();
  Task<void> keep(const ManifestRecord* record);
  Task<Result<void>> define_addons();
  Task<Result<void>> read_addons();
  Task<bool> apply(const ManifestFile* file);
  Task<Outcome> apply_objects(std::vector<api::Value> documents);
  Task<Result<void>> apply_object(api::Value document, std::vector<std::string>* warnings);
  Task<Result<void>> remove_file(std::string name);
  Task<Result<void>> prune(std::vector<ManifestObject> objects, const std::set<std::string>* kept);
  Task<Result<void>> remove_object(ManifestObject object);
  Task<Result<void>> note(const ManifestFile* file, Outcome outcome);
  // Sets the namespace to "default" or clears it, according to the kind's scope.
  ManifestObject placed(ManifestObject object) const;
  std::vector<ManifestObject> objects_of(const std::string& addon) const;
  std::set<std::string> wanted_by_others(const std::string& addon) const;

  Env env_;
  registry::Registry& registry_;
  Options options_;
  registry::DirectClient direct_;
  client::Client& client_ = direct_;
  client::EventRecorder events_;
  std::map<std::string, api::ObjectPtr> addons_;      // by name
  std::map<std::string, std::set<std::string>> now_;  // object identities by file, in this pass
  bool defined_ = false;
  std::set<std::string> settled_;  // names and checksums already processed
};

}  // namespace skiff::app
