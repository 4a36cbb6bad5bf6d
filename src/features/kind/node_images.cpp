#include "node_images.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/api/emulation.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/stand_in.hpp"

namespace skiff::kind {
namespace {

std::filesystem::path node_image_record(std::string_view image) {
  std::string name = std::string(image) + ".version";
  std::ranges::replace(name, '/', '%');
  return cmdutil::cache_directory() / "kind-node-images" / name;
}

Result<api::Release> require_implemented(api::Release release) {
  if (release >= api::kOldestRelease && release <= api::kNewestRelease) return release;
  return bad_request(fmt::format("skiff implements Kubernetes {} to {}", api::kOldestRelease.text(),
                                 api::kNewestRelease.text()));
}

}  // namespace

Result<api::Release> release_of_image(std::string_view image) {
  const std::string_view name = next_token(image, '@');
  const std::size_t colon = std::min(name.rfind(':'), name.size());
  Result<api::Release> release = api::release_of(files::read_or_empty(node_image_record(name)));
  if (!release && name.substr(0, colon).ends_with("kindest/node") && colon < name.size())
    release = api::release_of(name.substr(colon + 1));
  if (release) return require_implemented(*release);
  return bad_request(
      fmt::format("skiff runs no node image, and takes a version only from the tag of "
                  "kindest/node; pass one, such as --image "
                  "kindest/node:v{}.0",
                  api::kDefaultRelease.text()));
}

Result<api::Release> record_node_image(std::string_view image, std::string_view version) {
  const Result<api::Release> named = api::release_of(version);
  if (!named || version.find('/') != std::string_view::npos)
    return bad_request("skiff builds no Kubernetes; expected a released version, such as v1.36.0");
  SKIFF_TRY(const api::Release release, require_implemented(*named));
  const std::filesystem::path path = node_image_record(image);
  std::error_code ec;
  std::filesystem::create_directories(path.parent_path(), ec);
  SKIFF_CHECK(files::write_public(path, version));
  return release;
}

}  // namespace skiff::kind
