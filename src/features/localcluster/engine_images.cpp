#include "engine_images.hpp"

#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <memory>
#include <optional>

#include "engine_versions.hpp"
#include "image_cache.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/commands/cluster_images.hpp"

namespace skiff::localcluster {
namespace {

// Notes in the cache: the configuration of an engine's image, by the engine's ID for it; and that
// an image has come from an engine, by the cluster's ID.
std::string configuration_note(const std::string& id) { return "configuration of " + id; }
std::string origin_note(const std::string& id) { return "an engine supplied " + id; }

// Running Podman takes time, and creates its storage.
bool has_used_podman(const HostSession& session) {
  return session.selects_podman() || cmdutil::path_exists(session.podman_storage()) ||
         cmdutil::path_exists(session.podman_config() + "/storage.conf");
}

// Nothing unless the image has this very name: engines also match IDs and parts of names.
std::optional<EngineImage> describe_engine_image(const commands::ContainerEngine& engine,
                                                 const api::Value& details,
                                                 const runtime::ImageReference& wanted) {
  const auto full = [](const std::string& name) {
    const auto ref = runtime::ImageReference::parse(name);
    return ref ? runtime::normalize_reference(*ref, "docker.io") : runtime::ImageReference();
  };
  const runtime::ImageReference name = full(wanted.to_string());
  bool is_named = false, is_local = false, is_in_registry = false;
  for (const api::Value& tag : details["RepoTags"].items()) {
    const bool exact = full(tag.as_string()).to_string() == name.to_string();
    // Podman puts this before a name without a registry.
    is_local = is_local || (exact && name.registry == "localhost") ||
               tag.as_string() == "localhost/" + wanted.to_string();
    is_named = is_named || exact || is_local;
  }
  if (!is_named) return std::nullopt;
  for (const api::Value& digest : details["RepoDigests"].items()) {
    is_in_registry = is_in_registry || full(digest.as_string()).name() == name.name();
  }
  EngineImage out{engine, 0, details["Id"].as_string(), commands::creation_time(details)};
  if (!out.id.starts_with("sha256:")) out.id.insert(0, "sha256:");
  // Podman, and Docker with containerd's store, also list digests for the images that they build.
  out.built = is_local || !is_in_registry || details["Labels"].has("io.buildah.version") ||
              (details.has("Descriptor") && !details["Identity"].has("Pull"));
  return out;
}

// Whether `image` is to replace the cluster's image `id`. Blocks.
bool supersedes(const EngineImage& image, const std::string& id, const runtime::StoredImage& stored,
                const runtime::ImageCache& cache, bool sets_owners) {
  if (id == image.id || cache.recall(configuration_note(image.id)) == stored.config) {
    return stored.lost_owners && sets_owners;
  }
  // What the user has imported or pulled stays until a later build.
  return cache.recall(origin_note(id)) || (image.built && image.created > stored.added);
}

Result<UniqueFd> create_archive_file(const std::string& path, uid_t owner) {
  SKIFF_CHECK(files::make_private_directory(std::filesystem::path(path).parent_path()));
  UniqueFd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (file && ::fchown(file.get(), owner, static_cast<gid_t>(-1)) == 0) return file;
  return errno_error(errno, "failed to create " + path);
}

// An archive that names its layers but omits them. It can be imported if the cache has them all.
Result<void> write_archive_without_layers(const std::string& config, const std::string& path) {
  SKIFF_TRY(const api::Value parsed, api::parse_json(config));
  const api::Value manifest =
      api::Value::object({{"Config", "config.json"}, {"Layers", parsed["rootfs"]["diff_ids"]}});
  SKIFF_TRY(const UniqueFd file, create_archive_file(path, ::geteuid()));
  const std::unique_ptr<archive, int (*)(archive*)> tar(archive_write_new(), archive_write_free);
  const auto add = [&](const char* name, const std::string& text) {
    const std::unique_ptr<archive_entry, void (*)(archive_entry*)> entry(archive_entry_new(),
                                                                         archive_entry_free);
    archive_entry_copy_pathname(entry.get(), name);
    archive_entry_set_mode(entry.get(), S_IFREG | 0600);
    archive_entry_set_size(entry.get(), std::ssize(text));
    return archive_write_header(tar.get(), entry.get()) == ARCHIVE_OK &&
           archive_write_data(tar.get(), text.data(), text.size()) == std::ssize(text);
  };
  if (archive_write_set_format_pax(tar.get()) == ARCHIVE_OK &&
      archive_write_open_fd(tar.get(), file.get()) == ARCHIVE_OK && add("config.json", config) &&
      add("manifest.json", "[" + api::to_json(manifest) + "]") &&
      archive_write_close(tar.get()) == ARCHIVE_OK) {
    return {};
  }
  return errno_error(archive_errno(tar.get()), "failed to write " + path);
}

bool nodes_have_users() {
  const IdMappings mappings = find_id_mappings();
  return !mappings.rootless || mappings.count != 0;
}

}  // namespace

EngineImages::EngineImages(Env env, cmdutil::LocalCluster cluster,
                           std::vector<HostSession> sessions)
    : env_(env),
      cluster_(std::move(cluster)),
      cache_(image_cache_of(cluster_)),
      sessions_(std::move(sessions)),
      sets_owners_(nodes_have_users()),
      started_(env.executor),
      calls_(env),
      inspections_(env.executor),
      loads_(env.executor) {}

void EngineImages::start(client::HttpClient& client) {
  client_ = &client;
  started_.notify_all();
}

Task<http::Response> EngineImages::respond(const http::Request* request) {
  const Result<std::string> engine = co_await update(&request->query);
  co_return http::Response::text(engine ? 200 : 500, engine ? *engine : engine.error().message);
}

Task<Result<std::optional<EngineImage>>> EngineImages::inspect(const HostSession* session,
                                                               std::string program,
                                                               runtime::ImageReference name) {
  constexpr std::size_t kMaxAnswers = 1000;
  const std::string key = fmt::format("{} {} {}", session->uid, program, name.to_string());
  const std::uint64_t earlier_inspections = inspection_count_;
  const KeyedMutex::Lock lock = co_await inspections_.lock(key);
  // An answer from before this request may predate a build, unless the version shows otherwise.
  const std::uint64_t number = ++inspection_count_;
  const std::optional<std::string> version =
      co_await engine_version(env_, *session, program, name.to_string());
  if (const auto known = answers_.find(key); known != answers_.end()) {
    const Answer& answer = known->second;
    if (answer.number > earlier_inspections || (version && version == answer.version)) {
      co_return answer.image;
    }
  }
  const commands::ContainerEngine engine{program, session->launcher, session->environment()};
  auto run = [engine, text = name.to_string()] { return commands::inspect_image(engine, text); };
  const Result<api::Value> details =
      co_await calls_.run(key, IsolatedCalls::kNoLimit, std::move(run));
  Answer answer{number, details && !details->is_null() ? version : std::nullopt, std::nullopt};
  if (details) {
    std::optional<EngineImage> image = describe_engine_image(engine, *details, name);
    if (image) image->user = session->uid;
    answer.image = std::move(image);
  } else {
    answer.image = details.error();
  }
  if (answers_.size() >= kMaxAnswers) answers_.clear();
  co_return answers_.insert_or_assign(key, std::move(answer)).first->second.image;
}

Task<Result<std::optional<EngineImage>>> EngineImages::find(runtime::ImageReference name) {
  std::optional<EngineImage> newest;
  std::optional<Error> failure;
  for (const HostSession& session : sessions_) {
    const bool has_podman = co_await env_.blocking->run([&] { return has_used_podman(session); });
    for (const std::string program : {"docker", "podman"}) {
      if (program == "podman" && !has_podman) continue;
      const auto found = co_await inspect(&session, program, name);
      if (!found) failure = found.error();
      if (found && *found && (!newest || newest->created < (*found)->created)) newest = *found;
    }
  }
  if (failure && !newest) co_return *failure;
  co_return newest;
}

Task<Result<std::string>> EngineImages::update(const http::Query* query) {
  SKIFF_CO_TRY(const auto name, runtime::ImageReference::parse(query->get("image")));
  const std::string id(query->get("has"));
  const std::uint64_t earlier_loads = load_count_;
  SKIFF_CO_TRY(const std::optional<EngineImage> image, co_await find(name));
  if (!image) co_return std::string();
  SKIFF_CO_TRY(const cmdutil::LocalClusterSettings settings, cluster_.settings());
  const std::string node = cmdutil::node_name(settings.number_of_node(query->get("node")));
  const bool is_wanted = co_await env_.blocking->run([&] {
    if (id.empty()) return image->built;
    auto stored = runtime::read_stored_image(cluster_.file("node-1/images"), id);
    if (!stored) stored = runtime::read_stored_image(cluster_.file(node + "/images"), id);
    // An image that has just been removed is missing here.
    return stored ? supersedes(*image, id, *stored, cache_, sets_owners_) : image->built;
  });
  if (!is_wanted) co_return std::string();
  while (client_ == nullptr) co_await started_.wait();
  const KeyedMutex::Lock lock = co_await loads_.lock(name.to_string());
  const auto last = last_loads_[name.to_string()];
  if (last.first != image->id || last.second <= earlier_loads) {  // or another pod was faster
    SKIFF_CO_CHECK(co_await load(*image, name.to_string()));
    last_loads_[name.to_string()] = {image->id, ++load_count_};
  }
  co_return image->engine.name;
}

Task<Result<void>> EngineImages::load(EngineImage image, std::string name) {
  SKIFF_CO_TRY(const cmdutil::LocalClusterSettings settings, cluster_.settings());
  const std::string server = settings.name_of_node(1), store = cluster_.file("node-1/images");
  // The node removes this at its next start if the supervisor is killed.
  const std::string directory = store + "/ingest/engine-" + env_.random->uuid();
  const ScopeExit remove([&] { (void)sys::remove_tree(directory); });
  const std::string partial = directory + "/partial", whole = directory + "/whole";
  const Result<void> written = co_await env_.blocking->run([&]() -> Result<void> {
    const std::optional<std::string> config = cache_.recall(configuration_note(image.id));
    if (!config) return Error{Code::not_found, "the image is new"};
    return write_archive_without_layers(*config, partial);
  });
  if (written && co_await commands::import_cluster_image(client_, server, partial, name))
    co_return Result<void>();
  auto save = [image, whole]() -> Result<void> {
    SKIFF_CHECK(create_archive_file(whole, image.user));
    return commands::save_image(image.engine, image.id, whole);
  };
  SKIFF_CO_CHECK(co_await calls_.run(whole, IsolatedCalls::kNoLimit, std::move(save)));
  SKIFF_CO_TRY(const std::string id,
               co_await commands::import_cluster_image(client_, server, whole, name));
  log::info("up", "loaded an image", {{"image", name}, {"from", image.engine.name}, {"id", id}});
  co_return co_await env_.blocking->run([&]() -> Result<void> {
    SKIFF_TRY(const runtime::StoredImage stored, runtime::read_stored_image(store, id));
    cache_.remember(configuration_note(image.id), stored.config);
    cache_.remember(origin_note(id), "");
    return {};
  });
}

}  // namespace skiff::localcluster
