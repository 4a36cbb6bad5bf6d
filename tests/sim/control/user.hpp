// Simulated users, who apply, change and delete manifests and fail nodes regardless of what the
// controllers are doing. Their final desired state tells the checker what must exist.
#pragma once

#include "skiff/app/cluster.hpp"
#include "skiff/base/random.hpp"

namespace skiff::sim {

class User {
 public:
  User(app::Cluster& cluster, std::uint64_t seed) : cluster_(cluster), random_(seed) {}

  // One of everything.
  void begin();
  // Something else is wanted.
  void change();
  // Nodes speak again, and nothing is left that changes by itself.
  void end();

  const std::string& last() const noexcept { return last_; }

 private:
  using Change = void (User::*)();
  static const std::vector<Change>& changes();

  void apply(const std::string& yaml);
  void remove(const client::Ref& ref, const char* policy = "Background");
  std::string any(std::initializer_list<const char*> words);
  std::string number(std::uint64_t below) { return std::to_string(random_.below(below)); }

  void deployment();
  void elastic();
  void stateful_set();
  void daemon_set();
  void replication_controller();
  void job();
  void cron_job();
  void service();
  void external_service();
  void balanced_service();
  void budget();
  void quota();
  void devices();
  void tainted_device();
  void scratch_volumes();
  void attached_volume();
  void own_volume();
  void widgets();
  void definition();
  void roles();
  void service_cidr();
  void short_lived_token();
  void policy();
  void whole_namespace();
  void silent_node();
  void lost_node();
  void owner_of_maps();

  app::Cluster& cluster_;
  SeededRandom random_;
  std::string last_;
  std::uint64_t jobs_ = 0;
};

}  // namespace skiff::sim
