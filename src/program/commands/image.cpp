// `skiff image`: imports, pulls, lists, tags, removes and prunes images.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <set>
#include <string>

#include "node_images.hpp"
#include "pull_bar.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/node/kubelet/pod_images.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/commands/commands.hpp"
#include "skiff/program/commands/container_engines.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_ownership.hpp"
#include "skiff/program/daemon/own_kubelet.hpp"

namespace skiff::commands {
namespace {

// A temporary image archive. The node that imports it is another process, and reads it by name.

// Call one of the functions, once. Each blocks, creates the file in `directory` ("": $TMPDIR or
// /var/tmp) and returns its path.
class ImageSpool {
 public:
  ImageSpool() = default;
  ImageSpool(const ImageSpool&) = delete;
  ImageSpool& operator=(const ImageSpool&) = delete;
  ~ImageSpool() {
    if (!path_.empty()) ::unlink(path_.c_str());
  }

  // Reads `fd` to its end.
  Result<std::string> copy(int fd, const std::string& directory);
  // Runs `docker save` or `podman save`, preferring the engine that has the newer image.
  Result<std::string> save_from_engine(const std::string& image, const std::string& directory);

 private:
  Result<void> create(std::string directory);
  std::string path_;
  UniqueFd file_;
};

// The engines in the order to try. If they have different images, only that of the newer one.
std::vector<std::string> engines_for(const std::string& image) {
  const auto inspect = [&](const char* engine) {
    const Result<api::Value> details = inspect_image({engine}, image);
    return details && details->has("Id") ? *details : api::Value();
  };
  const api::Value docker = inspect("docker");
  if (docker.is_null()) return {"podman", "docker"};
  const api::Value podman = inspect("podman");
  if (podman.is_null() || docker["RootFS"]["Layers"] == podman["RootFS"]["Layers"]) {
    return {"docker", "podman"};
  }
  const char* newer = creation_time(podman) > creation_time(docker) ? "podman" : "docker";
  print_err("docker and podman both have {}; loading the newer one, from {}\n", image, newer);
  return {newer};
}

Result<void> ImageSpool::create(std::string directory) {
  std::error_code ec;
  struct stat owner {};
  if (!directory.empty()) std::filesystem::create_directories(directory, ec);
  const bool change_owner = ::geteuid() == 0 && ::stat(directory.c_str(), &owner) == 0;
  if (directory.empty()) directory = cmdutil::getenv_or_empty("TMPDIR");
  if (directory.empty()) directory = "/var/tmp";
  std::string path = std::filesystem::canonical(directory, ec) / "skiff-import-XXXXXX";
  if (ec) return errno_error(ec.value(), "failed to create a file in " + directory);
  file_.reset(::mkostemp(path.data(), O_CLOEXEC));
  if (!file_) return errno_error(errno, "failed to create a file in " + directory);
  path_ = path;
  // Under sudo, the reader may be a rootless cluster.
  if (!change_owner || ::fchown(file_.get(), owner.st_uid, owner.st_gid) == 0) return {};
  return errno_error(errno, "failed to change the owner of " + path);
}

Result<std::string> ImageSpool::copy(int fd, const std::string& directory) {
  SKIFF_CHECK(create(directory));
  SKIFF_CHECK(files::copy_all(fd, file_.get(), "the archive for " + path_));
  if (::lseek(file_.get(), 0, SEEK_CUR) == 0) return bad_request("the image archive is empty");
  return path_;
}

Result<std::string> ImageSpool::save_from_engine(const std::string& image,
                                                 const std::string& directory) {
  SKIFF_CHECK(create(directory));
  std::string causes;
  for (const std::string& engine : engines_for(image)) {
    const Result<void> saved = save_image({engine}, image, path_);
    if (saved) return path_;
    causes += (causes.empty() ? "" : "; ") + saved.error().message;
  }
  if (cmdutil::sudo_user())
    causes += "; for images in your own Podman, run skiff image load without sudo";
  return Error{Code::not_found, "failed to load " + image + ": " + causes};
}

constexpr const char* kImageUsage =
    "usage: skiff image import FILE|- [--name NAME]   import a Docker or OCI archive\n"
    "       skiff image load NAME                     copy an image from Docker or Podman\n"
    "       skiff image pull NAME                     pull an image from its registry\n"
    "       skiff image ls                            list images\n"
    "       skiff image tag NAME NEW-NAME             add a name to an image\n"
    "       skiff image rm NAME                       remove an image\n"
    "       skiff image prune [--all]                 remove unused images that have no tag\n\n"
    "Acts on all nodes of a local cluster, or on this machine's server or agent. The layers of\n"
    "a local cluster's removed images stay on disk until skiff cache prune. There, prune also\n"
    "removes the unused images that pods got from Docker or Podman.\n";

struct Arguments {
  cmdutil::ClusterSelector cluster;
  std::string data_dir;  // of the selected node, unless it is a managed cluster's
  std::uint16_t kubelet_port = 10250;
  cmdutil::ManagedClusterPtr managed;  // the selected cluster, if its files can be read
  std::string name;
  cmdutil::OutputFlag output;
  bool all = false;
  std::vector<std::string> positional;
};

// The name to verify the local kubelet by; an agent's certificate is not valid for 127.0.0.1.
std::string format_image_size(std::uint64_t bytes) {
  if (bytes < 1'000'000) return fmt::format("{:.1f}kB", static_cast<double>(bytes) / 1e3);
  return fmt::format("{:.1f}MB", static_cast<double>(bytes) / 1e6);
}

void print_images(const ImageList& list) {
  print_out("{:<50} {:<14} {}\n", "NAME", "ID", "SIZE");
  for (const runtime::Image& image : list.items) {
    const std::string& id = image.id;
    const std::string short_id = id.substr(id.find(':') + 1, 12);
    std::vector<std::string> names = image.tags.empty() ? image.digests : image.tags;
    if (names.empty()) names.emplace_back("<none>");
    for (const std::string& name : names)
      print_out("{:<50} {:<14} {}\n", name, short_id, format_image_size(image.size));
  }
}

constexpr Duration kNodeStartTimeout = 10s;
constexpr Duration kNodeRetryDelay = 10ms;  // a whole start takes a few tenths of a second

Task<bool> is_reachable(http::Client* http, std::string server) {
  const auto response = co_await http->request({.url = server + "/livez", .timeout = 5s});
  co_return response.has_value();
}

// The kubelet's response, or nullopt if no node is running here.
Task<Result<std::optional<ImageList>>> call_local_kubelet(Env env, Arguments args, NodeCall call) {
  const std::string kubeconfig = args.data_dir + "/kubeconfig";
  if (!cmdutil::path_exists(kubeconfig)) co_return std::optional<ImageList>();
  SKIFF_CO_TRY(const auto access, co_await client::load_kubeconfig(env, kubeconfig, ""));
  http::ClientOptions options;
  options.tls = daemon::own_kubelet_tls(access, args.data_dir);
  http::Client http(env, std::move(options));
  http::ClientRequest request;
  request.method = call.method;
  const std::string images = fmt::format("https://127.0.0.1:{}/images", args.kubelet_port);
  request.url = images + call.path;
  if (!call.query.empty()) request.url += "?" + call.query.to_string();
  request.timeout = 1h;  // for large images
  const std::string pulled_ref = call.path == "/pull" ? args.positional[1] : "";
  auto finished =
      co_await race_for(http.request(request),
                        show_pull_progress(env, &http, {.url = images + "/pulls"}, pulled_ref));
  Result<http::ClientResponse> response = std::move(*finished);
  const auto node_unavailable = [&] {
    return !response && response.error().reason == ErrorReason::from_errno(ECONNREFUSED);
  };
  // At startup, the API server is ready shortly before the kubelet.
  http::Client api_server(env, http::ClientOptions{.tls = access.tls});
  const TimePoint deadline = env.clock->now() + kNodeStartTimeout;
  while (node_unavailable() && env.clock->now() < deadline &&
         co_await is_reachable(&api_server, access.server)) {
    co_await env.clock->sleep_for(kNodeRetryDelay);
    response = co_await http.request(request);
  }
  if (node_unavailable()) co_return std::optional<ImageList>();
  if (!response) co_return response.error();
  if (response->status != 200) co_return image_api_error(*response);
  SKIFF_CO_TRY(auto document, api::parse_record<ImageList>(response->body));
  co_return std::optional<ImageList>(std::move(document));
}

// The names of a managed cluster's running nodes, with the server last. They come from the API,
// because a cluster of root's can be used without access to its files.
Task<Result<std::vector<std::string>>> running_nodes(client::HttpClient* client,
                                                     const Arguments* args) {
  SKIFF_CO_TRY(auto nodes, co_await cmdutil::cluster_manager().list_nodes(client));
  if (args->managed) {
    SKIFF_CO_TRY(const auto stopped, args->managed->stopped_nodes());
    for (const std::string& name : stopped) std::erase(nodes, name);
  }
  if (!nodes.empty()) co_return nodes;
  co_return bad_request("the context \"" + client->access().context +
                        "\" is not a local cluster; use --cluster NAME, or run this command on "
                        "each node with --data-dir");
}

// Imports go to the server's store, which the other nodes share. Pulled images are per node.
Task<Result<ImageList>> call_managed_cluster(Env env, Arguments args, NodeCall call) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, args.cluster));
  SKIFF_CO_TRY(std::vector<std::string> nodes, co_await running_nodes(client.get(), &args));
  if (call.path == "/import") nodes.erase(nodes.begin(), nodes.end() - 1);
  if (call.path == "/import" && !args.managed) {  // its nodes see none of this user's files
    const std::string path(call.query.get("path"));
    SKIFF_CO_TRY(const std::string id,
                 co_await upload_archive(env, client.get(), nodes.front(), path));
    call.query.add("upload", id);
  }
  const bool any_node = call.path == "/tag" || call.path == "/rm";
  Result<ImageList> merged = Error{Code::not_found, ""};
  std::set<std::string> seen;
  for (const std::string& node : nodes) {
    const Result<ImageList> response = co_await call_node(client.get(), node, call);
    if (!response && (!any_node || response.error().code != Code::not_found)) co_return response;
    if (!merged && !response) merged = response;
    if (!response) continue;
    if (!merged) merged = ImageList();
    for (const runtime::Image& image : response->items) {
      if (seen.insert(image.tags.empty() ? image.id : join(image.tags, " ")).second)
        merged->items.push_back(image);
    }
  }
  co_return merged;
}

Task<Result<ImageList>> call_store(Env env, runtime::ImageStore* store, std::string data_dir,
                                   NodeCall call) {
  const auto get = [&](const char* name) { return std::string(call.query.get(name)); };
  ImageList out;
  if (call.path == "/import") {
    SKIFF_CO_TRY(out.items, co_await store->import_archive(get("path"), get("name")));
  } else if (call.path == "/pull") {
    auto finished =
        co_await race_for(store->pull_chosen(get("ref")), show_pull_progress(env, store));
    SKIFF_CO_TRY(out.items.emplace_back(), std::move(*finished));
  } else if (call.path.empty()) {
    SKIFF_CO_TRY(out.items, co_await store->list());
  } else if (call.path == "/tag") {
    SKIFF_CO_CHECK(co_await store->tag(get("ref"), get("to")));
  } else {
    const auto used = runtime::recorded_images(daemon::runtime_state_dir(data_dir));
    store->set_in_use([used](const std::string& id) { return used.contains(id); });
    SKIFF_CO_CHECK(co_await store->remove(get("ref")));
  }
  co_return out;
}

// Works on the image store directly, while no node is running.
Task<Result<ImageList>> run_offline(Env env, std::string data_dir, NodeCall call) {
  if (const std::string socket = agent::last_runtime_socket(data_dir); !socket.empty()) {
    co_return unavailable("the node is not running, and its images are in the CRI runtime at " +
                          socket + "; start the node, or use that runtime's own tool");
  }
  runtime::ImageOptions options;
  options.root = data_dir + "/images";
  std::error_code ec;
  std::filesystem::create_directories(options.root, ec);
  runtime::ImageStore store(env, std::move(options));
  SKIFF_CO_CHECK(co_await store.open());
  Result<ImageList> result = co_await call_store(env, &store, data_dir, call);
  co_await store.stop();
  co_return result;
}

// Calls this machine's server or agent, or its image store if it is not running.
Task<Result<ImageList>> call_own_node(Env env, Arguments args, NodeCall call) {
  // A starting node locks the image store shortly before it listens.
  const TimePoint deadline = env.clock->now() + kNodeStartTimeout;
  while (env.clock->now() < deadline) {
    SKIFF_CO_TRY(auto response, co_await call_local_kubelet(env, args, call));
    if (response) co_return std::move(*response);
    if (call.path == "/import" || call.path == "/pull")
      SKIFF_CO_CHECK(daemon::claim_data_dir(args.data_dir));
    SKIFF_CO_TRY(const bool locked, agent::try_lock_images(args.data_dir));
    if (locked) co_return co_await run_offline(env, args.data_dir, call);
    co_await env.clock->sleep_for(kNodeRetryDelay);
  }
  co_return unavailable(
      fmt::format("another skiff process has locked the image store in {} and does not respond on "
                  "port {}; set --kubelet-port, or run this command in its network namespace",
                  args.data_dir, args.kubelet_port));
}

// Keeps what the nodes still have, which a pod may have to pull on another node.
Task<Result<void>> prune_cluster_registry(Env env, client::HttpClient* client,
                                          std::vector<std::string> nodes, const Arguments* args) {
  std::vector<std::string> kept;
  const NodeCall list{http::Method::get, "", {}};
  for (const std::string& node : nodes) {
    SKIFF_CO_TRY(const ImageList images, co_await call_node(client, node, list));
    for (const runtime::Image& image : images.items) {
      for (const std::string& name : image.digests) {
        kept.push_back(name.substr(name.find('@') + 1));
      }
    }
  }
  co_return co_await args->managed->prune_registry(env, std::move(kept), args->all);
}

Task<Result<ImageList>> run_prune(Env env, Arguments args) {
  const PruneScope scope = args.all ? PruneScope::all : PruneScope::untagged;
  PruneResult result;
  if (args.data_dir.empty()) {
    SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, args.cluster));
    SKIFF_CO_TRY(const std::vector<std::string> nodes, co_await running_nodes(client.get(), &args));
    const auto kept = args.managed ? args.managed->images_of_pods() : std::set<std::string>();
    SKIFF_CO_TRY(result, co_await prune_cluster_images(client.get(), nodes, scope, kept));
    if (args.managed) {
      SKIFF_CO_CHECK(co_await prune_cluster_registry(env, client.get(), nodes, &args));
    } else {
      print_err("the cluster's registry was not pruned, because it belongs to another user\n");
    }
  } else {
    // Only a running node knows which images its containers use.
    const NodeCall list{http::Method::get, "", {}};
    SKIFF_CO_TRY(const auto images, co_await call_local_kubelet(env, args, list));
    if (!images) co_return unavailable("failed to prune images: the node is not running");
    const auto kept = kubelet::images_of_pods(args.data_dir + "/kubelet");
    SKIFF_CO_TRY(result,
                 co_await prune_images({std::bind_front(call_own_node, env, args)}, scope, kept));
  }
  co_return ImageList{std::move(result.removed)};
}

// Returns the path of the archive to import. `directory` is where a temporary one may be created.
Result<std::string> prepare_archive(Arguments& args, ImageSpool& spool,
                                    const std::string& directory) {
  const std::string& source = args.positional[1];
  if (args.positional[0] == "load") {
    SKIFF_TRY(const auto reference, runtime::ImageReference::parse(source));
    // Podman would call the image localhost/NAME.
    if (args.name.empty() && reference.digest.empty()) args.name = source;
    return spool.save_from_engine(source, directory);
  }
  if (source == "-") return spool.copy(STDIN_FILENO, directory);
  const UniqueFd file(::open(source.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) {
    Error error = errno_error(errno, "failed to read " + source);
    if (source.find(':') != std::string::npos) {
      error.message += "; to copy an image from Docker or Podman, use skiff image load";
    }
    return error;
  }
  std::error_code ec;
  const std::string path = std::filesystem::canonical(source, ec);
  // The nodes of a managed cluster see only its directory.
  if (!args.managed && std::filesystem::is_regular_file(path, ec)) return path;
  return spool.copy(file.get(), directory);  // such as <(docker save NAME)
}

Task<Result<ImageList>> execute_image_command(Env env, Arguments args) {
  const std::string verb = args.positional[0] == "load" ? "import" : args.positional[0];
  std::vector<std::string> positional(args.positional.begin() + 1, args.positional.end());
  if (verb != "import" && !args.name.empty()) {
    co_return bad_request("--name can only be used with import and load");
  }
  SKIFF_CO_TRY(const cmdutil::ClusterTarget target, args.cluster.select());
  if (!target.managed) args.data_dir = target.data_dir;
  args.managed = target.managed;
  if (verb == "prune") co_return co_await run_prune(env, args);
  const bool via_api_server = args.data_dir.empty();
  ImageSpool spool;
  if (verb == "import") {
    SKIFF_CO_TRY(positional[0], prepare_archive(args, spool, target.data_dir));
  }
  http::Query query;
  if (verb == "import") query.add("path", positional[0]);
  if (!args.name.empty()) query.add("name", args.name);
  if (verb != "import" && !positional.empty()) query.add("ref", positional[0]);
  if (verb == "tag") query.add("to", positional[1]);
  const http::Method method = verb == "ls" ? http::Method::get : http::Method::post;
  const std::string path = verb == "ls" ? "" : "/" + verb;
  const NodeCall call{method, path, query};
  if (via_api_server) co_return co_await call_managed_cluster(env, args, call);
  co_return co_await call_own_node(env, args, call);
}

// Returns all tags of an imported image, but only the requested tag of a pulled one.
std::vector<std::string> names_to_report(const Arguments& args, const runtime::Image& image) {
  const std::vector<std::string>& names = image.tags;
  if (names.empty()) return {image.id};
  if (args.positional[0] != "pull") return names;
  const auto reference = runtime::ImageReference::parse(args.positional[1]);
  const auto requested = std::find_if(names.begin(), names.end(), [&](const std::string& name) {
    return reference &&
           (name == reference->to_string() || name.ends_with("/" + reference->to_string()));
  });
  return {requested != names.end() ? *requested : names.front()};
}

Task<Result<void>> run_image_command(Env env, Arguments args) {
  SKIFF_CO_TRY(const ImageList result, co_await execute_image_command(env, args));
  if (args.output.json()) {
    cmdutil::print_json(api::encode_record(result));
  } else if (args.positional[0] == "ls") {
    print_images(result);
  } else {
    for (const runtime::Image& image : result.items) {
      for (const std::string& name : names_to_report(args, image)) print_out("{}\n", name);
    }
  }
  co_return Result<void>();
}

Task<Result<void>> collect_names(Env env, Arguments args, std::vector<std::string>* names) {
  SKIFF_CO_TRY(const ImageList result, co_await execute_image_command(env, args));
  for (const runtime::Image& image : result.items)
    std::ranges::move(names_to_report(args, image), std::back_inserter(*names));
  co_return Result<void>();
}

}  // namespace

Result<std::vector<std::string>> add_images(const cmdutil::ClusterSelector& cluster,
                                            ImageSource kind, const std::string& source) {
  Arguments args;
  args.cluster = cluster;
  args.positional = {kind == ImageSource::engine ? "load" : "import", source};
  std::vector<std::string> names;
  SKIFF_CHECK(cmdutil::run_task([&](Env env) { return collect_names(env, args, &names); }));
  return names;
}

Result<int> image_main(cmdutil::CommandLine& line) {
  Arguments parsed;
  parsed.cluster.add_flags(line);
  line.add("kubelet-port", &parsed.kubelet_port, "PORT", "kubelet API port (default {})",
           cmdutil::kPortNumber);
  line.add("name", &parsed.name, "NAME",
           "name for the imported image (default: the name in the archive)");
  line.add("all", &parsed.all, "", "prune unused images that have a tag too, even imported ones");
  parsed.output.add_to(line);
  SKIFF_TRY(parsed.positional, line.parse_subcommand(kImageUsage, {{"import", {1}},
                                                                   {"load", {1}},
                                                                   {"pull", {1}},
                                                                   {"ls", {0}, {"output"}},
                                                                   {"tag", {2}},
                                                                   {"rm", {1}},
                                                                   {"prune", {0}, {"all"}}}));
  return cmdutil::run_task([&](Env env) { return run_image_command(env, parsed); });
}

}  // namespace skiff::commands
