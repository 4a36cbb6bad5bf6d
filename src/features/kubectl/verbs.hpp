// The table of verbs, and which flags each has.
#pragma once

#include <span>

#include "skiff/features/kubectl/session.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "targets.hpp"

namespace skiff::kubectl {

// Runs one command. Output and errors are as kubectl prints them.
Result<int> kubectl_main(cmdutil::CommandLine& line);

inline constexpr const char* kChangeCause = "kubernetes.io/change-cause";

struct VerbEntry {
  const char* name;
  Verb run;  // null: needs no server
  const char* usage;
};
std::span<const VerbEntry> verbs();

// The verbs; each returns the exit code or an error to be printed.
Task<Result<int>> run_get(Session* session);
Task<Result<int>> run_apply(Session* session);
Task<Result<int>> run_delete(Session* session);
Task<Result<int>> run_logs(Session* session);
Task<Result<int>> run_describe(Session* session);
Task<Result<int>> run_scale(Session* session);
Task<Result<int>> run_rollout(Session* session);
Task<Result<int>> run_create(Session* session);
Task<Result<int>> run_run(Session* session);
Task<Result<int>> run_expose(Session* session);
Task<Result<int>> run_autoscale(Session* session);
Task<Result<int>> run_label_or_annotate(Session* session);
Task<Result<int>> run_certificate(Session* session);
Task<Result<int>> run_taint(Session* session);
Task<Result<int>> run_set(Session* session);
Task<Result<int>> run_patch(Session* session);
Task<Result<int>> run_replace(Session* session);
Task<Result<int>> run_edit(Session* session);
Task<Result<int>> run_diff(Session* session);
Task<Result<int>> run_wait(Session* session);
Task<Result<int>> run_events(Session* session);
Task<Result<int>> run_top(Session* session);
Task<Result<int>> run_explain(Session* session);
Task<Result<int>> run_cordon_or_uncordon(Session* session);
Task<Result<int>> run_drain(Session* session);
Task<Result<int>> run_api_resources(Session* session);
Task<Result<int>> run_api_versions(Session* session);
Task<Result<int>> run_version(Session* session);
Task<Result<int>> run_cluster_info(Session* session);
Task<Result<int>> run_auth(Session* session);
Task<Result<int>> run_exec(Session* session);
Task<Result<int>> run_attach(Session* session);
Task<Result<int>> run_port_forward(Session* session);
Task<Result<int>> run_cp(Session* session);
Task<Result<int>> run_debug(Session* session);
Task<Result<int>> run_proxy(Session* session);

// `kubectl config` needs no server, and parses `line` itself.
Result<int> config_main(cmdutil::CommandLine& line, Request request);

// The cluster that the flags of `request` and the environment select. Blocks.
Result<cmdutil::ClusterTarget> select_cluster(const Request& request);

// Registers the flags of request.verb that are not in Options, with kubectl's names and defaults.
void add_flags(cmdutil::Flags& flags, Request& request);
// After parsing: refuses the flags of the verb's other subcommands.
Result<void> check_subcommand_flags(const cmdutil::Flags& flags, const Request& request);

// A script for `shell` (bash, zsh, fish) that completes verbs, kinds and names; "" for another.
std::string completion_script(const std::string& shell);
// Prints shell completions, one per line. Resource types and names come from the cluster.
Task<Result<int>> run_complete(Session* session);

// Passes each WatchEvent to `on_event`, which prints it, until the server ends the watch. Without a
// resourceVersion, it starts with the existing objects.
Task<Result<int>> watch_changes(Session* s, client::Ref ref, client::ListOptions options,
                                const char* accept,
                                std::function<void(const api::Value&)> on_event);

}  // namespace skiff::kubectl
