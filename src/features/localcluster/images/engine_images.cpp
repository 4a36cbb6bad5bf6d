#include "images/engine_images.hpp"

#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <memory>
#include <optional>

#include "cluster/image_cache.hpp"
#include "cluster/layer_services.hpp"
#include "images/engine_versions.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/node/runtime/image_host.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/commands/cluster_images.hpp"

namespace skiff::localcluster {
namespace {

// A note in the cache: the configuration of an engine's image, by the engine's ID for it.
std::string configuration_note(const std::string& id) { return "configuration of " + id; }

std::string key_of_engine(uid_t user, const std::string& program) {
  return fmt::format("{} {}", user, program);
}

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
  const std::string name = full(wanted.to_string()).to_string();
  const auto is_wanted = [&](const api::Value& tag) {
    // Podman puts this before a name without a registry.
    return full(tag.as_string()).to_string() == name ||
           tag.as_string() == "localhost/" + wanted.to_string();
  };
  if (std::ranges::none_of(details["RepoTags"].items(), is_wanted)) return std::nullopt;
  EngineImage out{engine, 0, details["Id"].as_string(), commands::creation_time(details), ""};
  if (!out.id.starts_with("sha256:")) out.id.insert(0, "sha256:");
  if (const auto& architecture = details["Architecture"].as_string(); !architecture.empty()) {
    out.platform = fmt::format("{}/{}", details["Os"].as_string_or("linux"), architecture);
  }
  return out;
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

EngineImages::EngineImages(Env env, LocalCluster cluster, std::vector<HostSession> sessions)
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
  const auto name = runtime::ImageReference::parse(request->query.get("image"));
  if (!name) co_return http::Response::text(400, name.error().message);
  co_return co_await update(*name);
}

Task<Result<void>> EngineImages::check_recovered(commands::ContainerEngine engine, std::string key,
                                                 std::string name) {
  constexpr Duration kProbeWait = 1s;  // from the start of the probe, which later requests join
  const auto found = hanging_.find(key);
  if (found == hanging_.end()) co_return Result<void>();
  const std::shared_ptr<std::atomic<bool>> hangs = found->second;
  auto probe = [engine, name, hangs] {
    if (commands::inspect_image(engine, name)) *hangs = false;
    return Result<void>();
  };
  // Only the flag tells whether the engine has responded.
  if (*hangs) (void)co_await calls_.run("probe " + key, kProbeWait, std::move(probe));
  if (*hangs) co_return Error{Code::timeout, engine.name + " does not respond"};
  co_return Result<void>();
}

Task<void> EngineImages::wait_for_hang(EngineImage image, std::string archive) {
  constexpr Duration kProbeInterval = 5s;
  const auto probe = [image, archive]() -> Result<void> {
    std::error_code absent;
    const auto size = std::filesystem::file_size(archive, absent);
    const Result<api::Value> details = commands::inspect_image(image.engine, image.id);
    if (details || std::filesystem::file_size(archive, absent) != size) return {};
    return details.error();
  };
  for (;;) {
    co_await env_.clock->sleep_for(kProbeInterval);
    if (!co_await calls_.run("probe " + archive, IsolatedCalls::kNoLimit, probe)) break;
  }
  hanging_[key_of_engine(image.user, image.engine.name)] =
      std::make_shared<std::atomic<bool>>(true);
}

Task<Result<std::optional<EngineImage>>> EngineImages::inspect(const HostSession* session,
                                                               std::string program,
                                                               runtime::ImageReference name) {
  constexpr std::size_t kMaxAnswers = 1000;
  const std::string engine_key = key_of_engine(session->uid, program);
  const std::string key = engine_key + " " + name.to_string();
  const commands::ContainerEngine engine{program, session->launcher, session->environment()};
  const std::uint64_t earlier_inspections = inspection_count_;
  const KeyedMutex::Lock lock = co_await inspections_.lock(key);
  SKIFF_CO_CHECK(co_await check_recovered(engine, engine_key, name.to_string()));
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
    log::warn("up", "failed to ask for an image", {{"error", details.error()}});
    hanging_[engine_key] = std::make_shared<std::atomic<bool>>(true);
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

bool EngineImages::is_wanted(const EngineImage& image, const std::string& name) const {
  const auto held = runtime::read_stored_image(cluster_.file("node-1/images"), name);
  if (held && held->origin == runtime::TagOrigin::host &&
      (held->id == image.id || cache_.recall(configuration_note(image.id)) == held->config)) {
    return held->lost_owners && sets_owners_;
  }
  // Each node has the tags that it has pulled.
  const auto stores = stores_in(cluster_.directory());
  return !stores || std::ranges::none_of(*stores, [&](const std::string& store) {
    const auto stored = runtime::read_stored_image(store, name);
    return stored && stored->origin > runtime::TagOrigin::host;
  });
}

Task<http::Response> EngineImages::update(runtime::ImageReference name) {
  const Result<std::optional<EngineImage>> found = co_await find(name);
  if (!found) co_return http::Response::text(504, found.error().message);
  if (!*found) co_return http::Response::text(200, "");
  const EngineImage& image = **found;
  if (!image.platform.empty() && image.platform != fmt::format("linux/{}", kArchitecture)) {
    co_return http::Response::text(
        409, fmt::format("{} has it for {}; to run it anyway, use skiff image load",
                         image.engine.name, image.platform));
  }
  const std::string text = name.to_string();
  const KeyedMutex::Lock lock = co_await loads_.lock(text);
  if (!co_await env_.blocking->run([&] { return is_wanted(image, text); }))
    co_return http::Response::text(200, "");
  while (client_ == nullptr) co_await started_.wait();
  const Result<void> loaded = co_await load(image, text);
  if (loaded) co_return http::Response::text(200, image.engine.name);
  co_return http::Response::text(loaded.error().code == Code::timeout ? 504 : 500,
                                 loaded.error().message);
}

Task<Result<void>> EngineImages::load(EngineImage image, std::string name) {
  SKIFF_CO_TRY(const LocalClusterSettings settings, cluster_.settings());
  const std::string server = settings.name_of_node(1);
  const std::string directory = pulls_directory(cluster_) + "/engine-" + env_.random->uuid();
  const ScopeExit remove([&] { (void)sys::remove_tree(directory); });
  const std::string partial = directory + "/partial", whole = directory + "/whole";
  const Result<void> written = co_await env_.blocking->run([&]() -> Result<void> {
    const std::optional<std::string> config = cache_.recall(configuration_note(image.id));
    if (!config) return Error{Code::not_found, "the image is new"};
    return write_archive_without_layers(*config, partial);
  });
  if (written && co_await commands::import_host_image(client_, server, partial, name))
    co_return Result<void>();
  auto save = [image, whole]() -> Result<void> {
    SKIFF_CHECK(create_archive_file(whole, image.user));
    return commands::save_image(image.engine, image.id, whole);
  };
  SKIFF_CO_CHECK(
      co_await check_recovered(image.engine, key_of_engine(image.user, image.engine.name), name));
  const std::optional<Result<void>> saved = co_await race_for(
      calls_.run(whole, IsolatedCalls::kNoLimit, std::move(save)), wait_for_hang(image, whole));
  if (!saved) co_return Error{Code::timeout, image.engine.name + " does not respond"};
  if (!*saved) co_return saved->error();
  SKIFF_CO_TRY(const std::string id,
               co_await commands::import_host_image(client_, server, whole, name));
  log::info("up", "loaded an image", {{"image", name}, {"from", image.engine.name}, {"id", id}});
  // Other clusters rely on this note, so it must not come from a node's files.
  co_return co_await env_.blocking->run([&]() -> Result<void> {
    SKIFF_TRY(const std::string config, runtime::read_archived_config(whole));
    cache_.remember(configuration_note(image.id), config);
    return {};
  });
}

}  // namespace skiff::localcluster
