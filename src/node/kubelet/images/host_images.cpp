#include "images/host_images.hpp"

#include <filesystem>

#include "skiff/lib/http/client.hpp"
#include "skiff/node/runtime/image_host.hpp"

namespace skiff::kubelet {
namespace {

// Ends only by cancellation.
Task<void> report_host_delay(Clock* clock, std::function<void()> on_delay) {
  co_await clock->sleep_for(5s);
  on_delay();
  for (;;) co_await clock->sleep_for(1h);
}

}  // namespace

HostImages::HostImages(Env env, runtime::ImageService& images, const std::string& root_dir)
    : env_(env), images_(images) {
  // The store has read the same file, and does not open if that fails.
  const auto settings =
      runtime::LocalNodeSettings::read(std::filesystem::path(root_dir).parent_path() / "images");
  if (settings) settings_ = *settings;
}

Task<HostUpdate> HostImages::update(runtime::ImageReference name, std::function<void()> on_delay) {
  using enum HostUpdate::Outcome;
  if (settings_.engine_path.empty() || !name.digest.empty() || images_.store() == nullptr)
    co_return HostUpdate();
  const Result<runtime::Image> present = co_await images_.resolve(name.to_string());
  if (present && (present->pinned || present->origin > runtime::TagOrigin::host))
    co_return HostUpdate();
  http::Query query;
  query.add("image", name.to_string());
  http::ClientRequest request;
  request.url = "http://host" + settings_.engine_path + "?" + query.to_string();
  request.timeout = 1h;  // for large images
  http::Client client(env_, {.connector = runtime::connector_to(settings_.host_socket)});
  auto finished = co_await race_for(client.request(std::move(request)),
                                    report_host_delay(env_.clock, std::move(on_delay)));
  SKIFF_ENSURE(finished, "the request for an image ended without a result");
  auto& response = *finished;
  if (!response) co_return HostUpdate{unknown, response.error().message};
  HostUpdate out{failed, std::move(response->body)};
  if (response->status == 200) out.outcome = out.text.empty() ? unchanged : loaded;
  if (response->status == 409) out.outcome = unusable;
  if (response->status == 504) out.outcome = unknown;
  co_return out;
}

}  // namespace skiff::kubelet
