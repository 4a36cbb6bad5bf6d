#include "image_spool.hpp"

#include <fcntl.h>
#include <sys/stat.h>

#include <filesystem>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::commands {

namespace {

// What `ENGINE image inspect` reports, or null if the engine is missing or lacks the image.
api::Value inspect_image(const std::string& engine, const std::string& image) {
  const auto result =
      sys::run_program(sys::Program{.argv = {engine, "image", "inspect", "--", image}});
  if (!result || result->status != 0) return {};
  const auto list = api::parse_json(result->output);
  return list ? (*list)[std::size_t{0}] : api::Value();
}

// The engines in the order to try. If they have different images, only that of the newer one.
std::vector<std::string> engines_for(const std::string& image) {
  const api::Value docker = inspect_image("docker", image);
  if (docker.is_null()) return {"podman", "docker"};
  const api::Value podman = inspect_image("podman", image);
  if (podman.is_null() || docker["RootFS"]["Layers"] == podman["RootFS"]["Layers"]) {
    return {"docker", "podman"};
  }
  const auto created = [](const api::Value& of) {
    const auto time = parse_clamped_time(of["Created"].as_string());
    return time ? *time : WallTime();
  };
  const char* newer = created(podman) > created(docker) ? "podman" : "docker";
  print_err("docker and podman both have {}; loading the newer one, from {}\n", image, newer);
  return {newer};
}

}  // namespace

ImageSpool::~ImageSpool() {
  if (!path_.empty()) ::unlink(path_.c_str());
}

Result<void> ImageSpool::create(std::string directory) {
  std::error_code ec;
  struct stat owner {};
  if (!directory.empty()) std::filesystem::create_directories(directory, ec);
  const bool change_owner = ::geteuid() == 0 && ::stat(directory.c_str(), &owner) == 0;
  if (directory.empty())
    directory = cmdutil::getenv_or_empty("TMPDIR").empty() ? "/var/tmp"
                                                           : cmdutil::getenv_or_empty("TMPDIR");
  std::string path = std::filesystem::absolute(directory, ec) / "skiff-import-XXXXXX";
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
  return path_;
}

Result<std::string> ImageSpool::save_from_engine(const std::string& image,
                                                 const std::string& directory) {
  SKIFF_CHECK(create(directory));
  constexpr int kNotInstalled = 127;
  std::string causes;
  for (const std::string& engine : engines_for(image)) {
    // With --output, Docker would replace the file and its owner, and its snap could not write it.
    sys::Program save;
    save.argv = {"/bin/sh", "-c", R"(exec "$0" save -- "$1" >"$2")", engine, image, path_};
    save.timeout = 1h;
    SKIFF_TRY(const sys::ProgramResult result, sys::run_program(save));
    if (result.status == 0) return path_;
    causes += (causes.empty() ? "" : "; ") + engine +
              (result.status == kNotInstalled ? " is not installed" : ": " + result.errors);
  }
  if (cmdutil::sudo_user())
    causes += "; for images in your own Podman, run skiff image load without sudo";
  return Error{Code::not_found, "failed to load " + image + ": " + causes};
}

}  // namespace skiff::commands
