#include "commands.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>

#include "logs.hpp"
#include "node_images.hpp"
#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/features/localcluster/contexts.hpp"
#include "skiff/features/localcluster/default_save.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/stand_in.hpp"
#include "skiff/program/cmdutil/temp_directory.hpp"
#include "skiff/program/commands/cluster_images.hpp"
#include "translate.hpp"

namespace skiff::kind {
namespace {

using cmdutil::CommandLine;
using localcluster::LocalCluster;
using Words = std::vector<std::string>;

constexpr const char* kKindVersion = "0.33.0";  // whose commands and configuration these are
constexpr std::size_t kAny = CommandLine::kUnlimited;

// One run of a command, with the flags that all have.
class Invocation {
 public:
  Invocation(CommandLine& command_line, std::string usage)
      : line(command_line), usage_(std::move(usage)) {}

  void add_name_flag() {
    line.add("name", &name_, "NAME", "cluster name (default: $KIND_CLUSTER_NAME, then kind)", 'n');
  }
  const std::string& add_kubeconfig_flag() {
    return line.value<std::string>("kubeconfig", "", "FILE",
                                   "kubeconfig file (default: $KUBECONFIG, then ~/.kube/config)");
  }

  Result<Words> parse(CommandLine::Count count = {0, 0}) {
    line.add("quiet", &quiet_, "", "write nothing to standard error", 'q');
    line.value<std::int64_t>("verbosity", 0, "N", "accepted; the output has only one level", 'v');
    line.allow_empty_values();
    SKIFF_TRY(Words words, line.parse(usage_, count));
    if (!line.given("name")) name_ = cmdutil::getenv_or_empty("KIND_CLUSTER_NAME");
    // For good, since the error is printed after the command has returned.
    if (quiet_) ::dup2(UniqueFd(::open("/dev/null", O_WRONLY | O_CLOEXEC)).get(), STDERR_FILENO);
    return words;
  }

  // After parse(). An empty --name means the default.
  std::string name(const std::string& fallback = kDefaultName) const {
    return name_.empty() ? fallback : name_;
  }
  bool quiet() const { return quiet_; }

  CommandLine& line;

 private:
  std::string usage_;
  std::string name_;
  bool quiet_ = false;
};

// Other local clusters do not exist for these commands, so that none is deleted with --all.
bool is_of_kind(const LocalCluster& cluster) {
  const auto settings = cluster.settings();
  return settings && settings->conventions.context == context_of(cluster.name());
}

// Those that `sudo kind` has created, if the caller is not root.
std::vector<cmdutil::RootCluster> clusters_of_root() {
  const Result<api::Value> config = cmdutil::user_kubeconfig();
  std::vector<cmdutil::RootCluster> out =
      localcluster::root_clusters(config ? *config : api::Value());
  std::erase_if(out,
                [](const auto& cluster) { return cluster.context != context_of(cluster.name); });
  return out;
}

Words cluster_names() {
  Words out;
  for (const LocalCluster& cluster : LocalCluster::all()) {
    if (is_of_kind(cluster)) out.push_back(cluster.name());
  }
  for (const cmdutil::RootCluster& cluster : clusters_of_root()) out.push_back(cluster.name);
  return out;
}

// Fails with not_found if there is none, and with forbidden if it belongs to root.
Result<LocalCluster> find_cluster(const std::string& name) {
  if (auto cluster = LocalCluster::named(name); cluster && is_of_kind(*cluster)) return cluster;
  for (const cmdutil::RootCluster& cluster : clusters_of_root()) {
    if (cluster.name == name) return cluster.needs_sudo();
  }
  return Error{Code::not_found, fmt::format("there is no cluster \"{}\"", name)};
}

Result<Words> node_names(const std::string& name) {
  SKIFF_TRY(const LocalCluster cluster, find_cluster(name));
  SKIFF_TRY(const localcluster::LocalClusterSettings settings, cluster.settings());
  Words out;
  for (std::int64_t n = 1; n <= settings.nodes; ++n) out.push_back(settings.name_of_node(n));
  return out;
}

// A script may use a cluster that it has not created.
void record_cluster(const std::string& name) {
  cmdutil::record_service(kKindProgram, "cluster " + name);
}

Result<void> set_context(const std::string& name, const std::string& kubeconfig) {
  SKIFF_TRY(const LocalCluster cluster, find_cluster(name));
  SKIFF_CHECK(cluster.become_owner());
  SKIFF_TRY(localcluster::LocalClusterSettings settings, cluster.settings());
  SKIFF_CHECK(localcluster::merge_kubeconfig(cluster, settings, kubeconfig));
  record_cluster(name);
  print_err("Set kubectl context to \"{}\"\n", context_of(name));
  return {};
}

// /dev/stdin cannot be opened if it is a socket, or another user's pipe.
Result<std::string> read_all_input() {
  std::string text(api::ParseLimits().max_bytes + 1, '\0');  // the parser refuses that much
  text.resize(std::fread(text.data(), 1, text.size(), stdin));
  if (std::ferror(stdin) != 0) return errno_error(errno, "failed to read standard input");
  return text;
}

Result<Config> read_config_flag(const std::string& path) {
  if (path.empty()) return Config();
  SKIFF_TRY(const std::string text, path == "-" ? read_all_input() : files::read(path));
  return annotate(parse_config(text), "--config " + path);
}

Result<int> create_cluster_main(Invocation& call) {
  CommandLine& line = call.line;
  call.add_name_flag();
  const auto& file =
      line.value<std::string>("config", "", "FILE", "kind's configuration; - for standard input");
  const auto& image = line.value<std::string>(
      "image", "", "IMAGE", "kindest/node:vX.Y.Z, which selects the Kubernetes version");
  const auto& wait = line.value<Duration>(
      "wait", 0s, "DURATION",
      "how long to wait for the nodes to be ready, if longer than $SKIFF_WAIT or 1m");
  line.value("retain", false, "",
             "accepted; of a cluster that fails to start, only the log is kept");
  const std::string& kubeconfig = call.add_kubeconfig_flag();
  SKIFF_CHECK(call.parse());
  for (const char* variable :
       {"KIND_EXPERIMENTAL_DOCKER_NETWORK", "KIND_EXPERIMENTAL_PODMAN_NETWORK"}) {
    if (cmdutil::getenv_or_empty(variable).empty()) continue;
    return bad_request(
        fmt::format("{} is set, but nodes cannot join a network of Docker or Podman", variable));
  }
  SKIFF_TRY(Config config, read_config_flag(file));
  const std::string name = config.name = call.name(config.name);
  for (Node& node : config.nodes) {
    if (!image.empty()) node.image = image;
  }
  // Scripts recognize kind's words.
  if (contains(cluster_names(), name))
    return bad_request(
        fmt::format("node(s) already exist for a cluster with the name \"{}\"", name));
  std::optional<api::Release> release;
  if (std::ranges::all_of(config.nodes, [](const Node& node) { return node.image.empty(); }))
    release = localcluster::release_of_default_save(name);
  SKIFF_TRY(localcluster::ClusterDescription description,
            translate(std::move(config), release, ports_of_engine()));
  print_err("Creating cluster \"{}\" ...\n", name);
  SKIFF_CHECK(localcluster::create_cluster(std::move(description), kubeconfig, wait, stderr));
  SKIFF_CHECK(set_context(name, kubeconfig));  // skiff up only warns if it cannot
  return 0;
}

// Succeeds if there is no such cluster. Removes the context from all files that have got it.
Result<int> delete_named(const std::string& name) {
  print_err("Deleting cluster \"{}\" ...\n", name);
  const Result<LocalCluster> cluster = find_cluster(name);
  if (!cluster && cluster.error().code == Code::not_found) return 0;
  SKIFF_CHECK(cluster);
  SKIFF_TRY(const localcluster::LocalClusterSettings settings, cluster->settings());
  // Unlike skiff down, kind selects no other context, which the rest of a script would then use.
  for (const localcluster::AddedContext& added : settings.contexts) {
    if (::access(added.kubeconfig.c_str(), F_OK) != 0) continue;
    (void)cmdutil::change_kubeconfig(added.kubeconfig,
                                     [&](api::Value& config) {  // the deletion reports errors
                                       const auto own = cluster->read_kubeconfig();
                                       if (!own || !cmdutil::is_current_cluster(config, *own))
                                         return false;
                                       localcluster::select_no_context(config, added.kubeconfig);
                                       return true;
                                     });
  }
  SKIFF_CHECK(localcluster::delete_cluster(*cluster));
  print_err("Cluster \"{}\" deleted.\n", name);
  return 0;
}

Result<int> delete_cluster_main(Invocation& call) {
  call.add_name_flag();
  call.add_kubeconfig_flag();
  SKIFF_CHECK(call.parse());
  return delete_named(call.name());
}

Result<int> delete_clusters_main(Invocation& call) {
  const bool& all =
      call.line.value("all", false, "", "delete all clusters that kind get clusters lists", 'A');
  call.add_kubeconfig_flag();
  SKIFF_TRY(const Words names, call.parse({0, kAny}));
  if (names.empty() && !all) return bad_request("expected the names of clusters, or --all");
  int code = 0;
  for (const std::string& name : all ? cluster_names() : names) {
    const Result<int> deleted = delete_named(name);
    code = std::max(code, deleted ? *deleted : call.line.report(deleted.error()));
  }
  return code;
}

Result<int> get_clusters_main(Invocation& call) {
  SKIFF_CHECK(call.parse());
  const Words names = cluster_names();
  if (names.empty()) print_err("No kind clusters found.\n");
  for (const std::string& name : names) print_out("{}\n", name);
  return 0;
}

Result<int> get_nodes_main(Invocation& call) {
  call.add_name_flag();
  const bool& all =
      call.line.value("all-clusters", false, "", "list the nodes of all clusters", 'A');
  SKIFF_CHECK(call.parse());
  for (const std::string& name : all ? cluster_names() : Words{call.name()}) {
    const Result<Words> nodes = node_names(name);
    SKIFF_CHECK(ignore_error(Code::not_found, nodes));
    if (!nodes) print_err("No kind nodes found for cluster \"{}\".\n", name);
    if (nodes) print_out("{}\n", join(*nodes, "\n"));
  }
  return 0;
}

Result<int> get_kubeconfig_main(Invocation& call) {
  call.add_name_flag();
  const bool& internal = call.line.value(
      "internal", false, "", "use the first node's address, for containers and other clusters");
  SKIFF_CHECK(call.parse());
  SKIFF_TRY(const LocalCluster cluster, find_cluster(call.name()));
  SKIFF_TRY(api::Value own, cluster.read_kubeconfig());
  if (internal) {
    SKIFF_TRY(const std::string url, annotate(localcluster::node_api_url(cluster), "--internal"));
    for (api::Value& entry : own.member("clusters").mutable_items())
      api::edit<api::clientcmdv1::Cluster>(entry.member("cluster")).set_server(url);
  }
  api::Value config = api::Value::object();
  const std::string context = cmdutil::add_context(config, own, context_of(cluster.name()));
  api::edit<api::clientcmdv1::Config>(config).set_current_context(context);
  write_data(api::to_yaml(config));
  record_cluster(cluster.name());
  return 0;
}

Result<int> export_kubeconfig_main(Invocation& call) {
  call.add_name_flag();
  const std::string& kubeconfig = call.add_kubeconfig_flag();
  const bool& internal = call.line.value("internal", false, "", "not supported");
  SKIFF_CHECK(call.parse());
  if (internal) return bad_request("--internal is supported only by kind get kubeconfig");
  SKIFF_CHECK(set_context(call.name(), kubeconfig));
  return 0;
}

// The second and the last word are those of kind.
std::string version_line() {
  return fmt::format("kind v{} skiff linux/{}\n", kKindVersion, kArchitecture);
}

Result<int> export_logs_main(Invocation& call) {
  call.add_name_flag();
  SKIFF_TRY(const Words words, call.parse({0, 1}));
  SKIFF_TRY(const LocalCluster cluster, find_cluster(call.name()));
  std::error_code ec;
  std::string directory = std::filesystem::temp_directory_path(ec) / "kind-logs-XXXXXX";
  if (!words.empty()) {
    directory = words.front();
  } else if (::mkdtemp(directory.data()) == nullptr) {
    return errno_error(errno, "failed to create " + directory);
  }
  print_err("Exporting logs for cluster \"{}\" to:\n", cluster.name());
  print_out("{}\n", directory);
  SKIFF_CHECK(export_logs(cluster, directory));
  return 0;
}

Result<int> load_images(Invocation& call, commands::ImageSource kind) {
  call.add_name_flag();
  const auto& nodes = call.line.value<Words>(
      "nodes", {}, "NODE,...", "accepted; all nodes of a cluster share the loaded images");
  SKIFF_TRY(const Words sources, call.parse({1, kAny}));
  const std::string name = call.name();
  // A cluster of root takes images through its API.
  const Result<Words> known = node_names(name);
  SKIFF_CHECK(ignore_error(Code::forbidden, known));
  for (const std::string& node : nodes) {
    if (known && !contains(*known, node)) return bad_request("unknown node: " + node);
  }
  if (!nodes.empty() && (!known || nodes.size() < known->size()))
    print_err("warning: --nodes has no effect: all nodes share the loaded images\n");
  for (const std::string& source : sources) {
    SKIFF_TRY(const Words images, commands::add_images({.cluster = name}, kind, source));
    for (const std::string& image : images) print_err("{}\n", image);
  }
  record_cluster(name);
  return 0;
}

Result<int> build_node_image_main(Invocation& call) {
  const auto& image = call.line.value<std::string>("image", "kindest/node:latest", "IMAGE",
                                                   "name for create cluster (default {})");
  call.line.value<std::string>("type", "release", "TYPE", "only release",
                               cmdutil::OneOf({"release"}));
  SKIFF_TRY(const Words words, call.parse({0, 1}));
  SKIFF_TRY(const api::Release release, record_node_image(image, words.empty() ? "" : words[0]));
  print_err("Nothing is built: for skiff, {} now means Kubernetes {}\n", image, release.text());
  return 0;
}

Result<int> version_main(Invocation& call) {
  SKIFF_CHECK(call.parse());
  print_out("{}", call.quiet() ? fmt::format("{}\n", kKindVersion) : version_line());
  return 0;
}

struct Verb {
  std::string_view words;
  std::string_view arguments;
  std::string_view summary;
  Result<int> (*run)(Invocation& call);
};

constexpr Verb kVerbs[] = {
    {"create cluster", "", "create a local cluster", create_cluster_main},
    {"delete cluster", "", "delete a cluster, if it exists", delete_cluster_main},
    {"delete clusters", " NAME...", "delete several clusters", delete_clusters_main},
    {"get clusters", "", "list the clusters", get_clusters_main},
    {"get nodes", "", "list the nodes of a cluster", get_nodes_main},
    {"get kubeconfig", "", "print a cluster's kubeconfig", get_kubeconfig_main},
    {"export kubeconfig", "", "add a cluster's context to your kubeconfig", export_kubeconfig_main},
    {"export logs", " [DIR]", "copy the logs of a cluster and its pods", export_logs_main},
    {"load docker-image", " IMAGE...", "copy images from Docker or Podman",
     [](Invocation& call) { return load_images(call, commands::ImageSource::engine); }},
    {"load image-archive", " FILE...", "import image archives",
     [](Invocation& call) { return load_images(call, commands::ImageSource::archive); }},
    {"build node-image", " VERSION", "let an image's name stand for a version",
     build_node_image_main},
    {"version", "", "print the version of kind that skiff follows", version_main}};

std::string usage_line(const Verb& verb) {
  return fmt::format("kind {:<28} {}\n", fmt::format("{}{}", verb.words, verb.arguments),
                     verb.summary);
}

// Removes and returns the first two arguments that are no flags. Flags may come before them, and
// there each one takes a value, unless it is a switch of all commands.
std::string take_verb(Words& args) {
  Words words;
  for (std::size_t i = 0; i < args.size() && words.size() < 2 && args[i] != "--";) {
    const std::string& arg = args[i];
    if (arg.starts_with('-')) {
      const bool is_switch = contains({"-q", "--quiet", "-h", "--help", "--version"}, arg);
      const bool has_value = arg.starts_with("--") ? arg.find('=') != arg.npos : arg.size() > 2;
      i += is_switch || has_value ? 1 : 2;
      continue;
    }
    if (arg != "help" || !words.empty()) words.push_back(arg);
    if (words.empty()) args.emplace_back("--help");
    args.erase(args.begin() + static_cast<std::ptrdiff_t>(i));
  }
  return join(words, " ");
}

// The link is temporary, so a script that deletes or replaces it does no lasting harm.
Result<int> run_script(Words command) {
  if (command.empty()) return bad_request("expected a command after --");
  SKIFF_TRY(const auto directory, cmdutil::TempDirectory::create("skiff-kind"));
  for (const char* name : {kKindProgram, "skiff"})
    SKIFF_CHECK(
        cmdutil::replace_with_link(directory.path() + "/" + name, cmdutil::own_executable()));
  const std::string path = cmdutil::getenv_or_empty("PATH");
  const std::string extended = directory.path() + ":" + (path.empty() ? "/usr/bin:/bin" : path);
  ::setenv("PATH", extended.c_str(), 1);  // the command itself may be kind
  return cmdutil::run_with_stand_in(
      {.program = kKindProgram,
       .arguments = {"create", "cluster"},
       .remedy = "if a Makefile installs its own kind, add KIND=kind -o kind to make, and see "
                 "docs/migrating-from-kind.md"},
      std::move(command));
}

}  // namespace

Result<int> skiff_kind_main(CommandLine& line) {
  if (line.args().empty() || line.args().front() != "--") return kind_main(line);
  return run_script(line.take_after_dashes());
}

Result<int> kind_main(CommandLine& line) {
  const std::string words = take_verb(line.args());
  if (const Verb* verb = std::ranges::find(kVerbs, words, &Verb::words); verb != std::end(kVerbs)) {
    line.set_name("kind " + words);
    Invocation call(line, "usage: " + usage_line(*verb));
    return verb->run(call);
  }
  std::string usage = "This is skiff, with these commands of kind:\n\n";
  for (const Verb& verb : kVerbs) usage += "  " + usage_line(verb);
  usage +=
      "\nThe form skiff kind -- COMMAND runs a script with this program as kind, and fails if the\n"
      "script did not use it.\n";
  if (!words.empty() && !contains(line.args(), "--help") && !contains(line.args(), "-h"))
    return bad_request(fmt::format("unknown command \"{}\"\n{}", words, trim(usage)));
  const bool& version = line.value("version", false, "", "print the version");
  SKIFF_CHECK(Invocation(line, usage).parse());
  print_out("{}", version ? fmt::format("kind version {}\n", kKindVersion) : usage);
  return 0;
}

}  // namespace skiff::kind
