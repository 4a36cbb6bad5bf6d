// Both ends of a pull that the host makes for a node (image_host.hpp). The node posts a
// HostPullRequest. The response has a HostPullReport on each line, and the last has the outcome.
#include "image/host_protocol.hpp"
#include "image/state.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/node/runtime/image_host.hpp"

namespace skiff::runtime {

static void json_fields(api::JsonFields& f, RegistryAuth& auth) {
  f("username", api::Base64{auth.username});
  f("password", api::Base64{auth.password});
  f("identityToken", auth.identity_token);
  f("owner", auth.owner);
}

void Keyring::json_fields(api::JsonFields& f) {
  std::vector<std::pair<std::string, RegistryAuth>> list(entries_.begin(), entries_.end());
  f.visit(list);
  if (f.reading()) entries_ = {list.begin(), list.end()};
}

static void json_fields(api::JsonFields& f, PendingImage& image) {
  f("config", api::Base64{image.config});
  f("manifest", api::Base64{image.manifest});
  f("tags", image.tags);
  f("digests", image.digests);
  f("access", image.access);
}

namespace {

using StoreState = ImageStore::State;

struct HostPullRequest {
  std::string ref;  // with its registry
  Keyring keyring;
  LayerCheck check = LayerCheck::metadata;
  bool offline = false;
  std::set<std::string> readable_layers;  // as in LayerOrigin

  void json_fields(api::JsonFields& f) {
    f("ref", ref);
    f("keyring", keyring);
    f("check", api::Numbered{check, LayerCheck::content});
    f("offline", offline);
    f("readableLayers", readable_layers);
  }
};

struct HostPullReport {
  PullProgress progress;
  bool resolved = false;
  std::optional<PendingImage> image = {};
  std::optional<SentError> failure = {};

  void json_fields(api::JsonFields& f) {
    f("progress", progress);
    f("resolved", resolved);
    f("image", image);
    f("failure", failure);
  }
};

// Runs in the store's group, so that it outlasts its layers' tasks if the node disconnects.
Task<void> pull_for_node(std::shared_ptr<StoreState> state, std::shared_ptr<StoreState::Pull> pull,
                         Keyring keyring, std::shared_ptr<HostPullReport> report) {
  const ScopeExit finish([&] {
    if (!report->image && !report->failure)
      report->failure = SentError{{Code::canceled, "the pull was cancelled"}};
    // The cache's notes are the record of these.
    const auto is_done = [&](const auto& layer) { return !state->leases.contains(layer.first); };
    std::erase_if(state->unpacked, is_done);
    std::erase_if(state->origins, is_done);
    std::erase_if(state->verified, is_done);
    pull->done.notify_all();
  });
  const Result<void> created = co_await state->env.blocking->run(
      [&] { return files::make_private_directory(state->options.root + "/ingest"); });
  Result<StoreState::FetchedImage> fetched = created.error();
  if (created) fetched = co_await state->pull_with_mirrors(pull, std::move(keyring));
  if (fetched) {
    report->image = std::move(fetched->image);
  } else {
    report->failure = SentError{fetched.error()};
  }
}

// Returns the last report, and applies the progress of the others to `pull`.
Task<Result<HostPullReport>> ask_host(std::shared_ptr<StoreState> state,
                                      std::shared_ptr<StoreState::Pull> pull, std::string body) {
  http::Client client(state->env, {.connector = connector_to(state->local_node.host_socket)});
  http::ClientRequest request;
  request.method = http::Method::post;
  request.url = "http://host" + state->local_node.pull_path;
  request.body = std::move(body);
  request.timeout = 0s;  // the cluster may be paused; the host limits its waits for registries
  SKIFF_CO_TRY(const auto response, co_await client.stream(std::move(request)));
  if (response->status() != 200) {
    SKIFF_CO_TRY(const std::string text, co_await response->read_all(4096));
    co_return Error{Code::internal, "the host refused the pull: " + text};
  }
  for (std::string text;;) {
    SKIFF_CO_TRY(const std::string piece, co_await response->read());
    if (piece.empty()) co_return Error{Code::internal, "the host ended the pull without a result"};
    text += piece;
    if (!piece.contains('\n')) continue;
    for (std::size_t end = 0; (end = text.find('\n')) != std::string::npos;
         text.erase(0, end + 1)) {
      constexpr api::ParseLimits kLimits{64U << 20U, 8};
      SKIFF_CO_TRY(auto report, api::parse_record<HostPullReport>(text.substr(0, end), kLimits));
      if (report.image || report.failure) co_return report;
      pull->progress.done = report.progress.done;
      pull->progress.total = report.progress.total;
    }
  }
}

}  // namespace

Task<Result<StoreState::FetchedImage>> StoreState::pull_on_host(std::shared_ptr<Pull> pull,
                                                                Keyring keyring) {
  const auto self = shared_from_this();
  SKIFF_CO_TRY(const ImageReference ref, qualified_name(pull->progress.ref));
  FetchedImage out;
  SKIFF_CO_TRY(out.cache_hold, co_await hold_cache());
  const HostPullRequest request{ref.to_string(), std::move(keyring),
                                damaged.empty() ? pull->check : LayerCheck::content, pull->offline,
                                readable_layers({ref.name(), ImageAccess()})};
  SKIFF_CO_TRY(HostPullReport report,
               co_await while_wanted(pull, ask_host(self, pull, api::record_json(request))));
  pull->resolved = report.resolved;
  if (report.failure) co_return report.failure->error;
  out.image = std::move(*report.image);
  SKIFF_CO_TRY(out.image.parsed, parse_config(out.image.config));
  out.lease = co_await lease_layers(out.image.parsed.diff_ids);
  auto measure = [target = disk, ids = out.image.parsed.diff_ids] {
    std::vector<NewLayer> layers;
    for (const std::string& id : ids) {
      // It may have been removed with another image before the lease.
      if (const Result<void> present = target.require_layer(id); !present)
        return Result<std::vector<NewLayer>>(present.error());
      layers.push_back({id, target.layer_size(id)});
    }
    return Result<std::vector<NewLayer>>(std::move(layers));
  };
  SKIFF_CO_TRY(const auto layers, co_await env.blocking->run(std::move(measure)));
  for (const NewLayer& layer : layers) {
    if (is_missing(layer.diff_id)) record_unpacked(layer);
  }
  co_return out;
}

HostPuller::HostPuller(Env env, ImageOptions options, PullHost host)
    : state_(std::make_shared<StoreState>(env, std::move(options))) {
  state_->disk = ImageDisk(state_->options.root, true, host.cache, host.layer_socket);
  state_->host = std::move(host);
}

void HostPuller::set_options(ImageOptions options) {
  state_->options = std::move(options);
  std::erase_if(state_->clients, [](const auto& client) { return !client.first.empty(); });
}

Task<void> HostPuller::serve(http::Request request, http::Exchange* exchange) {
  constexpr Duration kReportInterval = 200ms;
  const auto state = state_;
  auto asked = api::parse_record<HostPullRequest>(request.body);
  if (!asked) co_return exchange->respond(http::Response::text(400, asked.error().message));
  http::Response head = http::Response::make(200, "application/jsonl", {});
  head.compressible = false;
  if (!co_await exchange->start(std::move(head))) co_return;
  const auto pull = std::make_shared<StoreState::Pull>(state->env.executor);
  pull->progress.ref = asked->ref;
  pull->check = asked->check;
  pull->offline = asked->offline;
  pull->readable_layers =
      std::make_shared<std::set<std::string>>(std::move(asked->readable_layers));
  const StoreState::Caller caller(pull);
  const auto report = std::make_shared<HostPullReport>();
  state->group.spawn("image pull", pull_for_node(state, pull, std::move(asked->keyring), report));
  for (std::string sent;;) {
    if (!report->image && !report->failure)
      co_await race(pull->done.wait(), state->env.clock->sleep_for(kReportInterval));
    report->progress = state->progress_of(*pull);
    report->resolved = pull->resolved;
    const bool is_last = report->image || report->failure;
    const std::string line = api::record_json(*report) + "\n";
    if (std::exchange(sent, line) == line) continue;
    if (!co_await exchange->write({line}) || is_last) co_return;
  }
}

Task<void> HostPuller::stop() {
  const auto state = state_;
  co_await state->group.cancel_and_join();
  state->clients.clear();
}

}  // namespace skiff::runtime
