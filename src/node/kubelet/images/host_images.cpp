#include "images/host_images.hpp"

#include <filesystem>

#include "skiff/lib/http/client.hpp"

namespace skiff::kubelet {

HostImages::HostImages(Env env, runtime::ImageService& images, const std::string& root_dir,
                       std::string node_name)
    : env_(env), images_(images), node_name_(std::move(node_name)) {
  // The store has read the same file, and does not open if that fails.
  const auto settings =
      runtime::LocalNodeSettings::read(std::filesystem::path(root_dir).parent_path() / "images");
  if (settings) settings_ = *settings;
}

Task<Result<std::string>> HostImages::update(runtime::ImageReference name) {
  if (settings_.engine_url.empty() || !name.digest.empty() || images_.store() == nullptr)
    co_return std::string();
  const Result<runtime::Image> present = co_await images_.resolve(name.to_string());
  if (present && present->pinned) co_return std::string();
  http::Query query;
  query.add("image", name.to_string());
  query.add("node", node_name_);
  query.add("has", present ? present->id : "");
  http::ClientRequest request;
  request.url = settings_.engine_url + "?" + query.to_string();
  request.headers.add("Authorization", "Bearer " + settings_.logins_token);
  request.timeout = 1h;  // for large images
  http::Client client(env_, http::ClientOptions());
  SKIFF_CO_TRY(auto response, co_await client.request(std::move(request)));
  if (response.status != 200) co_return unavailable(response.body);
  co_return std::move(response.body);
}

}  // namespace skiff::kubelet
