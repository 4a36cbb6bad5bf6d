// skiff up --from, and kind create cluster with SKIFF_FROM_SAVE: creates a cluster with the state
// of a save and the settings that are given now.
#include "commands/up_arguments.hpp"
#include "nodes/host_files.hpp"
#include "nodes/node_config.hpp"
#include "nodes/node_readiness.hpp"
#include "saves/copies.hpp"
#include "skiff/features/localcluster/contexts.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

// The stored objects have addresses in these.
constexpr const char* kRangeFlags[] = {"cluster-cidr", "service-cidr"};

Result<void> keep_saved_ranges(const LocalClusterSettings& saved, UpArguments& requested) {
  std::vector<std::string>& flags = requested.values.server_flags;
  SKIFF_TRY(const std::string family, ip_family_of(saved.server_flags));
  if (requested.has_default_ranges && requested.ip_family.empty()) {
    SKIFF_TRY(const std::string of_ranges, ip_family_of(flags));
    if (of_ranges != "ipv4") {  // which is the default too
      requested.ip_family = of_ranges;
    } else if (family != of_ranges) {
      print_err("warning: the cluster keeps its IP family from the save: {}\n", family);
    }
  }
  if (!requested.ip_family.empty() && requested.ip_family != family)
    return bad_request(fmt::format("its IP family is {}, not {}", family, requested.ip_family));
  SKIFF_TRY(const auto options, server::parse_server_options(saved.server_flags));
  for (const char* name : kRangeFlags) {
    const std::string start = fmt::format("--{}=", name);
    const auto given = std::ranges::find_if(flags, [&](auto& f) { return f.starts_with(start); });
    if (given == flags.end()) continue;
    const std::string stored = server::server_flag_value(options, name);
    if (*given != start + stored && !requested.has_default_ranges)
      return bad_request(fmt::format("it has {}{}, not {}", start, stored, *given));
    flags.erase(given);
  }
  return {};
}

// Pods and volumes are bound to the nodes' names.
Result<void> keep_saved_nodes(const LocalClusterSettings& saved, UpArguments& requested) {
  LocalClusterSettings& wanted = requested.values;
  if (requested.given.insert("nodes").second) wanted.nodes = saved.nodes;
  if (wanted.nodes < saved.nodes)
    return bad_request(fmt::format("it has {} nodes, and not only {}", saved.nodes, wanted.nodes));
  SKIFF_TRY(const auto options, server::parse_server_options(wanted.server_flags));
  if (wanted.servers() > 1 || !options.membership.uses_sqlite() || options.membership.cluster_init)
    return bad_request("a save is for one control plane node, without --datastore");
  if (wanted.node_settings.empty()) return {};
  wanted.node_settings.resize(static_cast<std::size_t>(wanted.nodes));
  std::vector<std::string> kept;
  for (std::int64_t n = 1; n <= wanted.nodes; ++n) {
    std::string& name = wanted.node_settings[static_cast<std::size_t>(n - 1)].name;
    if (n > saved.nodes) {
      const std::int64_t other = saved.number_of_node(name);
      if (other >= 1 && other <= saved.nodes)
        return bad_request(fmt::format("another of its nodes has the name {}", name));
      continue;
    }
    if (!name.empty() && name != saved.name_of_node(n)) kept.push_back(saved.name_of_node(n));
    name = saved.of_node(n).name;
  }
  if (!kept.empty())
    print_err("warning: the nodes keep their names from the save: {}\n", join(kept, ", "));
  return {};
}

// The file of another tool always sets the labels, even if it names none.
void keep_saved_labels(const LocalClusterSettings& saved, LocalClusterSettings& wanted) {
  if (wanted.node_settings.empty()) return;
  for (const NodeLabel& label : saved.labels) {
    const auto replaces_it = [&](const NodeLabel& given) {
      return given.node == label.node && given.key == label.key;
    };
    if (std::ranges::none_of(wanted.labels, replaces_it)) wanted.labels.push_back(label);
  }
}

// A node gets the taints of its flags only when it first registers. Adding one later could keep the
// saved pods from their volumes.
void report_unapplied_taints(SavedCluster& saved, const LocalClusterSettings& wanted) {
  constexpr std::string_view kStart = "--node-taint=";
  for (std::int64_t n = 1; n <= saved.settings.nodes; ++n) {
    const std::string node = saved.settings.name_of_node(n);
    std::vector<std::string> taints;
    for (const auto* flags : {&wanted.server_flags, &wanted.of_node(n).flags}) {
      for (const std::string_view flag : *flags) {
        if (!flag.starts_with(kStart)) continue;
        for (const auto taint : split_nonempty(flag.substr(kStart.size()), ","))
          taints.emplace_back(taint);
      }
    }
    if (!taints.empty()) taints = missing_taints(saved.state, node, std::move(taints));
    if (taints.empty()) continue;
    print_err("warning: {} keeps its taints from the save; kubectl taint can add {}\n", node,
              join(taints, " "));
  }
}

// The names of those `omitted` settings of the save that the user has not set now.
std::vector<std::string> not_given_again(std::vector<std::string> omitted,
                                         const UpArguments& requested) {
  const LocalClusterSettings& wanted = requested.values;
  std::set<std::string> given = names_of_node_settings(wanted);
  for (const std::string& flag : wanted.server_flags) given.insert(flag.substr(0, flag.find('=')));
  for (const std::string& name : requested.given) given.insert("--" + name);
  if (!wanted.node_settings.empty()) {  // the file of another tool gives these with their defaults
    if (wanted.address == "127.0.0.1") given.erase("--address");
    if (wanted.share_home == HomeSharing::none) given.erase("--share-home");
  }
  std::erase_if(omitted, [&](const std::string& name) { return given.contains(name); });
  return omitted;
}

// Replaces the settings of `saved` by those that the new cluster has before `requested` applies.
Result<void> adapt_to_request(SavedCluster& saved, const LocalCluster& target,
                              UpArguments& requested) {
  const bool from_file = names_a_file(requested.from);
  if (const auto volumes = volumes_outside(saved.state, saved.origin);
      !volumes.empty() && !requested.allow_host_paths) {
    return Error{Code::forbidden,
                 "it lacks the data of these claims, which is on the host: " + join(volumes, ", ") +
                     "; pass --allow-host-paths to use what is there now"};
  }
  const CopiedSettings copy =
      from_file ? portable_settings(saved.settings) : settings_without_access(saved.settings);
  saved.settings = copy.settings;
  LocalClusterSettings& s = saved.settings;
  if (s.image_cache && !requested.image_cache) {
    SKIFF_CHECK(copy_cached_layers(image_cache_of(target), saved.directory));
    s.image_cache = false;
  }
  if (!requested.values.conventions.context.empty()) s.logins = false;  // as for a new one
  adopt_settings(s);
  SKIFF_CHECK(keep_saved_ranges(s, requested));
  SKIFF_CHECK(keep_saved_nodes(s, requested));
  keep_saved_labels(s, requested.values);
  report_unapplied_taints(saved, requested.values);
  report_omitted(requested.output, not_given_again(copy.omitted, requested));
  move_state(saved, target);
  apply_conventions(saved.state, requested.values.conventions);
  if (from_file && !requested.allow_host_paths)
    SKIFF_CHECK(restrict_to_baseline(saved, requested.output));
  SKIFF_TRY(s.server_flags, merge_server_flags(s.server_flags, requested.values.server_flags));
  SKIFF_CHECK(check_server_flags(s.server_flags));
  return saved.write();
}

Result<SavedCluster> stage_source(const UpArguments& requested, const Staging& staging,
                                  const LocalCluster& target) {
  if (names_a_file(requested.from)) {
    return stage_file(requested.from, staging, real_directory(target),
                      requested.allow_host_paths ? FileTrust::trusted : FileTrust::untrusted);
  }
  SKIFF_TRY(const NamedSave save, NamedSave::named(requested.from, target));
  SKIFF_TRY(const ClusterLock lock, save.lock_existing());
  return stage_named(save, staging);
}

Result<InstalledCluster> create_from_save(const LocalCluster& target, UpArguments& requested) {
  SKIFF_CHECK(check_is_new(target));
  SKIFF_CHECK(check_context_is_free(requested.values, requested.kubeconfig));
  SKIFF_TRY(const Staging staging, Staging::create(target));
  SKIFF_TRY(SavedCluster saved, stage_source(requested, staging, target));
  print_to(requested.output, "Starting from {}, which was saved at {}.\n", requested.from,
           format_time(saved.time));
  report_lost_layers(saved, image_cache_of(target));
  SKIFF_CHECK(adapt_to_request(saved, target, requested));
  return install_copy(saved, staging, target);
}

}  // namespace

std::optional<api::Release> release_of_source(const UpArguments& requested) {
  const Result<LocalCluster> target = LocalCluster::named(requested.name);
  if (!target || target->exists()) return std::nullopt;
  const Result<std::string> source = save_to_start_from(*target, requested);
  if (!source) return std::nullopt;
  const Result<NamedSave> save = NamedSave::named(*source, *target);
  if (!save) return std::nullopt;
  const Result<LocalClusterSettings> saved = LocalCluster::at(save->state_directory()).settings();
  return saved ? emulated_release(saved->server_flags) : std::nullopt;
}

Result<int> start_from_save(UpArguments requested) {
  SKIFF_TRY(const LocalCluster target, LocalCluster::named(requested.name));
  SKIFF_TRY(const Duration usual, default_wait());
  SKIFF_TRY(InstalledCluster installed, annotate(create_from_save(target, requested),
                                                 "failed to start from " + requested.from));
  requested.file.clear();  // what it omits is as in the save
  requested.create = requested.must_be_new = false;
  requested.is_new_copy = true;
  SKIFF_CHECK(bring_up(requested, &*installed.lock));
  // A reset returns to the nodes that the cluster was created with.
  SKIFF_TRY(const LocalClusterSettings settings, target.settings());
  SKIFF_CHECK(LocalCluster::at(target.file(kSaveDirectory)).save(settings));
  installed.lock.reset();
  return wait_for_saved_pods(target, installed.pods, requested.wait.value_or(2 * usual),
                             requested.output);
}

}  // namespace skiff::localcluster
