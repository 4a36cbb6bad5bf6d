// The Supervisor of a server or agent, and what tells users about failures: Events, /readyz and
// `skiff status` (docs/decisions/0025-supervision.md).
#pragma once

#include <deque>

#include "skiff/api/client/reconcile.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/daemon/crash_history.hpp"
#include "skiff/program/daemon/crash_loop.hpp"

namespace skiff::daemon {

class Supervision {
 public:
  // Reads the crash history, and quarantines the objects that it names.
  Supervision(Env env, const std::string& data_dir, std::string node_name);

  // The Env of the process.
  const Env& env() const noexcept { return supervisor_.env(); }
  // Call when an orderly shutdown begins.
  void stop_restarting();

  // From now on, a death counts towards a crash loop, and what such a loop has paused is skipped.
  // Call with the data directory locked, before the API server or any component starts. Blocks.
  void begin_run();
  // Starts to record Events, and to release quarantined objects once they are deleted. With
  // `annotate_node`, quarantined objects are listed in the Node's annotation skiff.io/quarantine.
  // Call after begin_run(). `client` outlives the tasks.
  void start(TaskGroup& group, client::Client& client, bool annotate_node);
  // Whether a crash loop forbids to start the node, the controllers and the scheduler.
  bool is_api_only() const { return restriction() != Restriction::none; }
  // Returns only if something is paused, once the process is to restart and try everything again.
  Task<void> wait_for_retry();

  // Records a Warning Event about this node, once start() was called.
  void warn_about_node(std::string reason, std::string message) {
    enqueue({{}, std::move(reason), std::move(message)});
  }

  // Fails with the names of the components that are not running, or if clients are refused.
  Result<void> check() const;
  // For `skiff status`.
  cmdutil::StatusWarnings warnings() const;

 private:
  struct Incident {
    Subject subject;
    std::string reason;
    std::string message;
  };
  void enqueue(Incident incident);
  Task<void> record_incidents();
  Task<void> watch_quarantine(bool annotate_node);
  Task<void> release_if_deleted(Subject subject);
  Task<bool> publish_quarantine();
  cmdutil::StatusWarnings quarantine_warnings() const;
  Restriction restriction() const { return loop_ ? loop_->state().restriction : Restriction::none; }
  bool lacks_admission_object() const;
  void report_paused_namespaces();
  Task<void> watch_crash_loop();
  void request_retry();
  Task<void> wait_suspects_deleted();
  cmdutil::StatusWarnings crash_loop_warnings() const;

  Supervisor supervisor_;
  std::string data_dir_;
  CrashHistory history_;
  std::optional<CrashLoop> loop_;  // from begin_run() on
  bool retry_due_ = false;
  Signal retry_became_due_;
  std::string node_name_;
  TimePoint started_;
  std::string crash_report_;  // of the previous process
  std::deque<Incident> incidents_;
  Signal incident_added_;
  client::Client* client_ = nullptr;
  std::unique_ptr<client::EventRecorder> events_;
};

}  // namespace skiff::daemon
