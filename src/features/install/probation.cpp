#include "probation.hpp"

#include <fmt/ranges.h>
#include <unistd.h>

#include <csignal>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

// A shell script, because the new binary may not run, and the previous one may know no probation.
// It turns the directory of Upgrade::prepare_probation() into a pending upgrade without a saved
// database, which every release rolls back. Counting needs no space on the disk.
constexpr std::string_view kHookScript = R"sh(#!/bin/sh
# Written by skiff install. Rolls back an upgrade that was interrupted, keeps failing, or is
# unhealthy.
# usage: skiff.hook start|stop SERVICE [COMMAND...]
data={data} previous={previous} start_error={start_error}
settings="{settings}"
drop_ins="{config}.d/*.yaml {config}.d/*.yml"
event=$1 service=$2
shift 2
# Has the checksum of the last start's settings. A reboot removes it, so a power failure does not
# count.
running=/run/$service.on-probation

recover() {{ "$previous" install {flags}--recover; }}

settings_sum() {{ cat $settings $drop_ins 2>/dev/null | cksum; }}

# The last start reported an error, and had other settings than the upgrade.
was_misconfigured() {{ [ -e "$start_error" ] && [ "$last_sum" != "$(cat settings-sum)" ]; }}

lacks_flag() {{ "$previous" "$1" --help "--$2" 2>&1 | grep -q '^skiff: unknown flag'; }}

roll_back() {{
  # Settings that were changed after the upgrade stay.
  for file in $settings; do
    saved=${{file##*/}}
    if [ ! -e "$file" ] || cmp -s "$file" "$saved.upgraded"; then continue; fi
    cp "$file" "$saved" && sync "$saved" || return
  done
  for flag in $(cat ./*.yaml $drop_ins 2>/dev/null | sed -n 's/^\([a-z0-9-]*\)+*:.*/\1/p'); do
    lacks_flag server "$flag" && lacks_flag agent "$flag" || continue
    echo "not rolling back: the previous version does not know the setting $flag" >&2
    return
  done
  echo "skiff $(cat version) $1 since the upgrade; rolling back" >&2
  [ ! -s unhealthy ] || printf '\n(%s)' "$(cat unhealthy)" >>version
  ln -f version "$data/rolled-back"
  # If it succeeds, the binary advises to repeat the upgrade.
  if ! {{ mv "$data/probation" "$data/before-upgrade" && sync "$data" && said=$(recover 2>&1); }}
  then
    echo "failed to roll back: $said" >&2
    rm -f "$data/rolled-back"
  fi
  for other in {services}; do
    [ "$other" = "$service" ] || systemctl --no-block try-restart "$other"
  done
}}

before_start() {{
  [ ! -e "$previous" ] || recover
  last_sum=$(cat "$running" 2>/dev/null)
  # While skiff install runs, it decides.
  if rm "$running" 2>/dev/null && [ -e "$data/probation/pending" ] &&
    [ ! -e "$data/before-upgrade" ]; then
    cd "$data/probation" || return
    was_misconfigured || {{ rm retry-1 || rm retry-2; }} 2>/dev/null ||
      roll_back "has failed three times"
  fi
  if [ -e "$data/probation/unhealthy" ] && [ -e "$data/probation/pending" ] &&
    [ ! -e "$data/before-upgrade" ] && cd "$data/probation"; then
    if [ "$(settings_sum)" = "$(cat settings-sum)" ]; then
      roll_back "is unhealthy"
    else
      echo "not rolling back: the settings have changed since the upgrade" >&2
    fi
    rm -f "$data/probation/unhealthy"
  fi
  if cd "$data/before-upgrade/probation" 2>/dev/null; then
    settings_sum >settings-sum && sync settings-sum
  fi
  if [ -e "$data/before-upgrade/probation" ] || [ -e "$data/probation" ]; then
    settings_sum >"$running"
  fi
}}

case $event in
  start) (before_start) ;;
  stop) [ "${{SERVICE_RESULT:-success}}" != success ] || rm -f "$running" ;;
esac
exec "$@"
)sh";

std::string rollback_record(const std::string& data_dir) { return data_dir + "/rolled-back"; }

// The version at the first start is recorded, because a crash may follow the change.
bool is_finalized(const std::string& data_dir, ClusterVersion version) {
  const std::string path = probation_directory(data_dir) + "/cluster-version";
  const std::string text = fmt::to_string(version);
  if (const Result<std::string> recorded = files::read(path)) return *recorded != text;
  if (const Result<void> written = files::write_private(path, text); !written)
    log::warn("install", "failed to record the cluster version", {{"error", written.error()}});
  return false;
}

// Files of the probation's directory. The new version removes the second after its first health
// check that finds no fault, and replaces the first by the third to have the hook roll back.
constexpr const char* kBaselineFile = "/baseline.json";
constexpr const char* kUncheckedMarker = "/unchecked";
constexpr const char* kUnhealthyFile = "/unhealthy";

// Compares the node's health with the baseline, and asks for a rollback if it stays worse.
class HealthWatch {
 public:
  HealthWatch(Env env, const std::string& data_dir, HealthCheck check)
      : env_(env), directory_(probation_directory(data_dir)), check_(std::move(check)) {}

  // Runs until it is cancelled.
  Task<void> run() {
    auto baseline = co_await env_.blocking->run(
        [this] { return api::read_record<Baseline>(directory_ + kBaselineFile); });
    if (baseline) co_await request_rollback(co_await wait_until_unhealthy(*baseline));
    for (;;) co_await env_.clock->sleep_for(kProbationPeriod);
  }

  // Whether a fault has been found, and its time is not up yet.
  bool is_undecided() const { return faulty_since_.has_value(); }

 private:
  Task<std::string> wait_until_unhealthy(Baseline baseline) {
    constexpr int kMinFailures = 3;
    for (Backoff retry(250ms, baseline.timeout / 10);;) {
      const NodeHealth health = co_await check_.measure();
      const std::optional<std::string> fault = find_regression(baseline.health, health);
      if (!fault) {
        faulty_since_.reset();
        retry.reset();
        co_await env_.blocking->run([this] { ::unlink((directory_ + kUncheckedMarker).c_str()); });
        co_await env_.clock->sleep_for(baseline.timeout / 2);
        continue;
      }
      const Duration delay = retry.next();
      if (!faulty_since_) faulty_since_ = env_.clock->now();
      if (retry.failures() >= kMinFailures) {
        if (env_.clock->now() - *faulty_since_ >= baseline.timeout) co_return *fault;
        log::info("install", "this version is not as healthy as the previous one",
                  {{"cause", *fault}});
      }
      co_await env_.clock->sleep_for(delay);
    }
  }

  Task<void> request_rollback(std::string fault) {
    const Result<void> requested = co_await env_.blocking->run([&]() -> Result<void> {
      SKIFF_CHECK(files::write_private(directory_ + kUnhealthyFile, fault));
      ::unlink((directory_ + kBaselineFile).c_str());  // if the hook declines, that is final
      return {};
    });
    if (!requested) {
      log::error("install", "failed to request a rollback", {{"error", requested.error()}});
      faulty_since_.reset();
      co_return;
    }
    log::error("install", "this version is unhealthy; stopping for a rollback", {{"cause", fault}});
    check_.restart();
  }

  Env env_;
  std::string directory_;
  HealthCheck check_;
  std::optional<TimePoint> faulty_since_;
};

// Once a node with a CNI plugin or a CRI runtime has worked, its faults may be theirs.
Task<NodeHealth> measure_on_probation(Env env, daemon::NodeOptions options) {
  const bool leaves_node_out = co_await env.blocking->run([&] {
    return !cmdutil::path_exists(probation_directory(options.data_dir) + kUncheckedMarker) &&
           (options.cluster.uses_cni() || !agent::last_runtime_socket(options.data_dir).empty());
  });
  if (leaves_node_out) options.disable.emplace_back("kubelet");
  co_return co_await measure_health(env, std::move(options));
}

// The service manager starts the process again. Nothing would if it was started by hand.
void stop_if_started_by_hook() {
  if (cmdutil::path_exists("/run/skiff.on-probation")) ::kill(::getpid(), SIGTERM);
}

Task<void> wait_for_probation_end(Env env, std::string data_dir,
                                  std::function<Result<ClusterVersion>()> cluster_version,
                                  const HealthWatch* health) {
  std::optional<ClusterVersion> seen;
  const TimePoint end = env.clock->now() + kProbationPeriod;
  while (env.clock->now() < end || health->is_undecided()) {
    const auto version = cluster_version ? cluster_version() : unavailable("not a server");
    if (version && std::exchange(seen, *version) != *version &&
        co_await env.blocking->run([&] { return is_finalized(data_dir, *version); })) {
      break;
    }
    co_await env.clock->sleep_for(1s);
  }
}

}  // namespace

void Baseline::json_fields(api::JsonFields& f) {
  f("passed", health.passed);
  f("runningPods", health.running_pods);
  std::int64_t milliseconds = timeout / 1ms;
  f.required("timeoutMs", milliseconds);
  if (f.reading()) timeout = std::chrono::milliseconds(milliseconds);
}

Result<void> save_baseline(const std::string& data_dir, const Baseline& baseline) {
  if (baseline.health.passed.empty()) return {};
  const std::string directory = probation_directory(upgrade_directory(data_dir));
  SKIFF_CHECK(files::write_private(directory + kBaselineFile, api::record_json(baseline)));
  return files::write_private(directory + kUncheckedMarker, "");
}

Result<void> write_hook(const HookSpec& spec) {
  files::AtomicFile file(hook_of(spec.program), ".new");
  SKIFF_CHECK(file.open(0755));
  SKIFF_CHECK(file.write(fmt::format(
      kHookScript, fmt::arg("data", cmdutil::shell_word(spec.data_dir)),
      fmt::arg("previous", cmdutil::shell_word(previous_program(spec.program))),
      fmt::arg("start_error", cmdutil::shell_word(daemon::start_error_path(spec.data_dir))),
      fmt::arg("config", cmdutil::kInstalledConfig),
      fmt::arg("flags", spec.packaged ? "--packaged " : ""),
      fmt::arg("settings", fmt::format("{}", fmt::join(settings_files(), " "))),
      fmt::arg("services", spec.hardened ? "skiff skiff-control-plane" : "skiff"))));
  SKIFF_CHECK(file.sync());
  return file.commit();
}

HealthCheck own_health_check(Env env, const daemon::NodeOptions& options) {
  return {[env, &options] { return measure_on_probation(env, options); }, stop_if_started_by_hook};
}

Task<void> watch_probation(Env env, std::string data_dir,
                           std::function<Result<ClusterVersion>()> cluster_version,
                           HealthCheck health) {
  if (!co_await env.blocking->run([&] { return is_on_probation(data_dir); })) co_return;
  HealthWatch watch(env, data_dir, std::move(health));
  co_await race(watch.run(), wait_for_probation_end(env, data_dir, cluster_version, &watch));
  for (;;) {
    const Result<void> ended = co_await env.blocking->run([&] { return end_probation(data_dir); });
    if (ended) break;
    log::error("install", "failed to end the probation; retrying", {{"error", ended.error()}});
    co_await env.clock->sleep_for(1min);
  }
  log::info("install", "this version has passed its probation");
}

Task<Result<void>> wait_for_health_check(Env env, std::string data_dir, Duration timeout) {
  const auto has = [directory = probation_directory(data_dir)](const char* name) {
    return cmdutil::path_exists(directory + name);
  };
  const TimePoint start = env.clock->now();
  for (bool announced = false; env.clock->now() < start + 2 * timeout + 2min;) {
    // In the order in which they disappear, because the service changes them meanwhile.
    const bool is_unchecked = has(kUncheckedMarker);
    const bool is_open = has(kBaselineFile) || has(kUnhealthyFile);
    if (!is_on_probation(data_dir)) {
      if (!cmdutil::path_exists(upgrade_directory(data_dir))) co_return Result<void>();
    } else if (!is_unchecked) {
      co_return Result<void>();
    } else if (!is_open) {
      co_return unavailable("the new version is unhealthy, but was not rolled back; see its log");
    }
    if (env.clock->now() > start + 10s && !std::exchange(announced, true))
      print_out("Waiting until the node is as healthy as before the upgrade.\n");
    co_await env.clock->sleep_for(100ms);
  }
  co_return Error{Code::timeout,
                  "the new version runs, but has not passed its health check; see skiff status"};
}

// The record has the version and, after a rollback by health, a line with the fault in parentheses.
// Release 0.2.0 shows both as the version.
std::string rollback_cause(const std::string& data_dir) {
  const std::string record = files::read_or_empty(rollback_record(data_dir));
  const std::size_t at = record.find("\n(");
  if (at == std::string::npos) return "failed three times";
  return fmt::format("was unhealthy {:.400}", cmdutil::one_line(record.substr(at + 1)));
}

std::optional<cmdutil::StatusWarning> rollback_warning(const std::string& data_dir) {
  const Result<std::string> record = files::read(rollback_record(data_dir));
  if (!record) return std::nullopt;
  return cmdutil::StatusWarning{
      fmt::format("the upgrade to {:.80} was rolled back, because that version {}",
                  cmdutil::one_line(record->substr(0, record->find('\n'))),
                  rollback_cause(data_dir)),
      fmt::format(
          "see that node's log and {}/crashes; the next installation there ends this warning",
          data_dir)};
}

void forget_rollback(const std::string& data_dir) { ::unlink(rollback_record(data_dir).c_str()); }

}  // namespace skiff::install
