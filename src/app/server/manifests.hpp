// The manifests directory: what stands in its files is in the cluster.
//
// Files are applied at the start and whenever they change, server-side, by the field manager
// "skiff-manifests", which takes over the fields that they name. What a file no longer holds, or a
// file that is removed, is deleted, unless another file holds it or somebody made it anew. Every
// file has an Addon (k3s.cattle.io/v1) in kube-system, as in k3s: its status says what was applied
// and what went wrong, and its Events when. docs/operating/manifests.md is the user's side.
//
// Each server looks after the files of its own directories.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "server/manifest_files.hpp"
#include "skiff/client/reconcile.hpp"
#include "skiff/registry/direct_client.hpp"

namespace skiff::app {

class Manifests {
 public:
  struct Options {
    std::vector<std::string> directories;
    std::string record;  // the file that remembers what was applied from here
  };
  // `registry` outlives this, and this the group given to start().
  Manifests(Env env, registry::Registry& registry, Options options);

  void start(TaskGroup& group);
  // Makes the cluster what `seen` says; false when something failed that may go well later. For
  // tests, and for the task that start() spawns.
  Task<bool> look(ManifestFiles seen);

 private:
  struct Outcome {
    std::vector<ManifestObject> objects;  // what stands in the cluster because of the file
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
  // With the namespace that the kind wants: "default" or none.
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
  std::map<std::string, std::set<std::string>> now_;  // identities by file, of this look
  bool defined_ = false;
  std::set<std::string> settled_;  // checksums that this process has dealt with, with their names
};

}  // namespace skiff::app
