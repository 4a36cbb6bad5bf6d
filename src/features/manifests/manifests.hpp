// Auto-deploying manifests: keeps the cluster in sync with the manifests directory.
//
// Files are applied at startup and on change, with forced server-side apply as the field manager
// "skiff-manifests". Their objects are created again if they go missing. An object is deleted only
// if it has the annotation skiff.io/prune, holds no data, and was removed from a file that is still
// there and valid. As in k3s, each file has an Addon (k3s.cattle.io/v1) in kube-system, whose
// status and Events report results and errors. See docs/guides/manifests-and-helm.md.
//
// Each server handles its own directories.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "manifest_files.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"

namespace skiff::manifests {

class ManifestController {
 public:
  struct Options {
    std::vector<std::string> directories;
    std::string record;  // the path of the ManifestRecord; "": it is not saved
    std::function<bool(const std::string& path)> ignored = {};  // files to leave out; may be unset
  };
  // `registry` outlives this, and this the group given to start().
  ManifestController(Env env, registry::Registry& registry, Options options);

  void start(TaskGroup& group);
  // Reconciles the cluster with `scan_result`. Returns false after a retryable failure. Called by
  // tests and by the task that start() spawns.
  Task<bool> sync_files(ManifestFiles scan_result);

 private:
  using Objects = std::vector<ManifestObject>;
  struct Outcome {
    Objects objects;      // the objects of the file's last valid version
    Objects removed;      // no longer in any file, but still in the cluster
    std::string reason;   // "" when everything was applied
    std::string message;  // what went wrong, or what the API server warned of
  };
  // One version of a file.
  struct Version {
    std::string checksum;
    std::string read_error;   // why it cannot be read
    std::string parse_error;  // why it cannot be parsed
    Objects objects;          // not yet with_namespace()
    bool done = false;        // applied, or found unusable, and its Addon says so
    std::string warnings;
    bool usable() const { return read_error.empty() && parse_error.empty(); }
  };
  Task<void> run();
  Task<void> save_record(const ManifestRecord* record);
  Task<Result<void>> create_addon_crd();
  Task<Result<void>> read_addons();
  void update_versions(const ManifestFiles& scan_result);
  Task<Result<void>> sync_file(const ManifestFile* file);
  // Returns the identities of the objects that should be created again.
  Task<Result<std::set<std::string>>> find_missing(Objects objects);
  // Applies the documents with the identities in `only`, or all if it is empty.
  Task<Outcome> apply_objects(std::vector<api::Value> documents, std::set<std::string> only);
  Task<Result<void>> apply_object(api::Value document, std::vector<std::string>* warnings);
  // Returns null if the object or its kind does not exist.
  Task<Result<registry::ItemPtr>> fetch(ManifestObject object);
  // Returns those of `objects` that exist and are in none of this server's usable files.
  Task<Result<Objects>> find_removed(Objects objects);
  // Deletes the object if that is allowed. Returns whether it is deleted.
  Task<Result<bool>> prune(ManifestObject object);
  Task<Result<bool>> owns_storage(std::string uid);
  // Deletes the Addon once none of its objects is left. Returns whether it is gone.
  Task<Result<bool>> sync_missing_file(std::string name);
  Task<Result<void>> update_addon(const ManifestFile* file, Outcome outcome);
  api::ResourcePtr resource_of(const ManifestObject& object) const;
  // Sets the namespace to "default" or clears it, according to the kind's scope.
  ManifestObject with_namespace(ManifestObject object) const;
  // Converts a list in an Addon's status.
  Objects objects_of(api::ListView<api::k3sv1::ObjectReference> references) const;

  Env env_;
  registry::Registry& registry_;
  Options options_;
  registry::DirectClient direct_;
  client::Client& client_ = direct_;
  client::EventRecorder events_;
  std::map<std::string, api::Ptr<api::k3sv1::Addon>> addons_;  // by name
  std::map<std::string, Version> versions_;  // of the files that are there, by name
  std::set<std::string> desired_;            // identities of their objects
  TimePoint changed_at_;                     // when a file was last changed, added or removed
};

}  // namespace skiff::manifests
