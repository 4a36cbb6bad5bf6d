// A user who applies, changes and deletes workloads, regardless of what the cluster is doing.
#pragma once

#include <map>

#include "cluster.hpp"

namespace skiff::sim {

class User {
 public:
  // Picks the kinds of change that this run uses: about as many broken workloads as healthy ones.
  User(SimCluster& cluster, std::uint64_t seed);

  // Makes each of those changes once.
  void begin();
  void change();
  // Removes every cause of failure, and everything that changes by itself.
  void repair();
  // Deletes everything that was applied.
  void delete_all();

 private:
  using Change = void (User::*)();

  void apply(const std::string& yaml);
  void remove(const client::Ref& ref, const std::string& policy = "Background");
  std::string any(std::initializer_list<const char*> choices);
  std::string any_policy() { return any({"Background", "Foreground", "Orphan"}); }
  std::string number(std::uint64_t below) { return std::to_string(rng_.below(below)); }
  // Sometimes deletes the object instead of letting the caller apply it.
  bool deletes(const client::Ref& resource, const std::string& name);
  void deployment(const std::string& name, std::uint64_t max_replicas, const std::string& pod,
                  const std::string& fields = "");

  void web();
  void autoscaler();
  void stateful_set();
  void daemon_set();
  void replication_controller();
  void job();
  void cron_job();
  void service();
  void external_service();
  void load_balancer();
  void disruption_budget();
  void quota();
  void devices();
  void device_slice(bool tainted);
  void ephemeral_volumes();
  void attached_volume();
  void deleted_claim();
  void custom_resources();
  void roles();
  void service_cidr();
  void bootstrap_token();
  void admission_policy();
  void whole_namespace();
  void silent_node();
  void deleted_node();
  void owned_config_maps();

  void crash_loop();
  void init_crash_loop();
  void missing_image();
  void missing_config_map();
  void missing_secret();
  void failing_probes();
  void failing_job();
  void run_once();
  void deleted_during_set_up();
  void delete_a_pod();

  SimCluster& cluster_;
  Rng rng_;
  std::vector<Change> healthy_;
  std::vector<Change> broken_;
  std::map<std::string, client::Ref> applied_;  // outside the user's namespaces, by name
  std::uint64_t jobs_ = 0;
  std::uint64_t pods_ = 0;
  std::string pod_management_;
};

}  // namespace skiff::sim
