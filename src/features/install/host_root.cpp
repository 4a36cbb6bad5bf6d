#include "host_root.hpp"

#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

#include "service_manager.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

std::string read_block(std::ifstream& file) {
  std::string block(std::size_t{1} << 16U, '\0');
  file.read(block.data(), static_cast<std::streamsize>(block.size()));
  block.resize(static_cast<std::size_t>(file.gcount()));
  return block;
}

}  // namespace

Result<void> enter_host(const std::string& root) {
  // systemctl works only with the root directory and the process IDs of systemd.
  std::error_code ec;
  if (!std::filesystem::equivalent(root, "/proc/1/root", ec)) {
    return bad_request(root +
                       " is not the root directory of process 1; run a privileged pod with "
                       "hostPID, and mount the hostPath / there");
  }
  if (::chroot(root.c_str()) != 0 || ::chdir("/") != 0) {
    return errno_error(errno, "failed to enter " + root);
  }
  // The pod's variables must not be saved as the node's settings or proxy.
  ::clearenv();
  ::setenv("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", 1);
  // OpenRC would start the service as a child of this process, inside the container.
  if (::access("/run/systemd/system", F_OK) != 0) {
    return bad_request("--host-root requires systemd; run skiff install on the host");
  }
  if (::access(kServiceUnit, F_OK) != 0 || ::access(kInstalledProgram, F_OK) != 0) {
    return bad_request(
        "--host-root upgrades only a service of skiff install; upgrade this node in the way that "
        "it was installed");
  }
  return {};
}

bool is_own_binary_installed() {
  std::ifstream own("/proc/self/exe", std::ios::binary);
  std::ifstream installed(kInstalledProgram, std::ios::binary);
  while (own && installed) {
    if (read_block(own) != read_block(installed)) return false;
  }
  return own.eof() && installed.eof();
}

}  // namespace skiff::install
