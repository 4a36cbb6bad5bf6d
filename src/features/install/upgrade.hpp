// The binaries of an installed service, and the rollback of an upgrade, which also works after a
// power failure. All functions block. See docs/internals/installation.md.
#pragma once

#include <span>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::install {

inline constexpr const char* kInstalledProgram = "/usr/local/bin/skiff";
// What the Debian package's service runs. It is a copy, because a rollback must not change a file
// that belongs to dpkg.
inline constexpr const char* kPackagedProgram = "/usr/lib/skiff/skiff";

// Where an upgrade keeps the binary that it replaces.
inline std::string previous_program(const std::string& program) { return program + ".previous"; }
// Where an upgrade keeps the former previous_program() until it has succeeded.
inline std::string older_program(const std::string& program) { return program + ".older"; }

// Lets one `skiff install` or `skiff uninstall` at a time change the service. Released with this
// object. `install --recover` runs within their restarts, and uses Upgrade::lock() instead.
class InstallLock {
 public:
  ~InstallLock();
  // Fails with Code::conflict if another process has the lock.
  Result<void> acquire();

 private:
  UniqueFd file_;
};

// The configuration that a rollback restores.
std::span<const char* const> settings_files();

// Whether a new version has yet to complete a start.
bool is_upgrade_pending(const std::string& data_dir);

// DATA_DIR/before-upgrade: what is needed to undo an upgrade. Locked while this object exists, once
// lock() or begin() has succeeded.
class Upgrade {
 public:
  // `program` is the service's binary.
  Upgrade(const std::string& data_dir, std::string program);

  // Returns false if another process is upgrading.
  bool lock();
  // What a rollback restores besides the configuration.
  struct Scope {
    bool state = false;
    bool program = false;  // begin() then links it to previous_program()
  };
  // Saves what a rollback needs; the upgrade is then pending. The service must be stopped.
  Result<void> begin(Scope scope);
  // Makes confirm_upgrade() start a probation (probation.hpp). Call after begin(), once the new
  // settings are written.
  Result<void> prepare_probation();
  bool pending() const { return is_upgrade_pending(data_dir_); }
  // Restores what begin() covered. The service must be stopped. If this is interrupted, the upgrade
  // is pending and the call can be repeated.
  Result<void> roll_back();
  // confirm_upgrade() and finish(), for a new version that works.
  void accept();
  // Keeps the installed version, and removes the saved files. If that is the version from before
  // begin(), previous_program() is restored too.
  void finish();

 private:
  std::string data_dir_;
  std::string directory_;
  std::string program_;
  UniqueFd lock_;
};

// A server calls this before it accepts a write. No rollback restores the database afterwards.
Result<void> discard_saved_state(const std::string& data_dir);

// Ends the pending state of an upgrade, if there is one, and starts its probation. A server or
// agent calls it once it has started.
void confirm_upgrade(const std::string& data_dir);

inline std::string upgrade_directory(const std::string& data_dir) {
  return data_dir + "/before-upgrade";
}
inline std::string probation_directory(const std::string& data_dir) {
  return data_dir + "/probation";
}
bool is_on_probation(const std::string& data_dir);
// Succeeds if there is none.
Result<void> end_probation(const std::string& data_dir);

// Compares two files. A missing file counts as empty.
bool have_equal_contents(const std::string& one, const std::string& other);

}  // namespace skiff::install
