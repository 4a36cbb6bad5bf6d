// Selects the Kubernetes release and the feature gates that this process behaves as. See
// docs/decisions/0090-emulated-versions.md. The functions may be called on any thread.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/version.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::api {

using GateSettings = std::map<std::string, bool, std::less<>>;

struct Emulation {
  Release release = kDefaultRelease;
  GateSettings gates = {};  // all others have the release's default
};

// Reads "1.35", "v1.35" or "kube=1.35". Fails with bad_request, also for an unsupported release.
Result<Release> parse_release(std::string_view text);
// The release of a version such as "v1.35.2+skiff", supported or not. Fails with bad_request.
Result<Release> release_of(std::string_view git_version);
// Reads "NAME=BOOL,...", without looking at the names. Fails with bad_request.
Result<GateSettings> parse_gate_settings(std::string_view text);
// Fails with bad_request and the reason unless the gate can have that value in `release`.
Result<void> check_gate(Release release, std::string_view name, bool enabled);

// Changes release(), the schema tables and the feature gates, or changes nothing and fails as
// check_gate() does, or because one gate needs another. A server calls this before it creates its
// registry. Schema pointers from before the call stay valid, but describe the earlier release and
// must not be used to validate or default.
Result<void> emulate(const Emulation& emulation);

// Whether `release` has a built-in resource.
bool has_resource(Release release, const Resource& resource);
// Whether a resource is built into another release, but not into the current one.
bool is_of_other_release(std::string_view group, std::string_view version, std::string_view plural);
// The fields, as "Type.field", that `doc` uses and `target` does not have or has disabled. `doc` is
// a stored object of a resource of the current release. Its status and default values do not count.
class UnsupportedFields {
 public:
  explicit UnsupportedFields(const Emulation& target);
  ~UnsupportedFields();
  std::vector<std::string> find(const Resource& resource, Value doc) const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

inline constexpr std::size_t kReleaseCount = kNewestRelease.minor - kOldestRelease.minor + 1;
constexpr std::size_t index_of(Release release) {
  return static_cast<std::size_t>(release.minor - kOldestRelease.minor);
}

namespace detail {
template <class T, std::size_t kRelease>
const T& instance_for_release() {
  static const T instance;
  return instance;
}
template <class T, std::size_t... kReleases>
const T& select_instance(std::size_t index, std::index_sequence<kReleases...>) {
  using Getter = const T& (*)();
  static constexpr Getter kInstances[] = {&instance_for_release<T, kReleases>...};
  return kInstances[index]();
}
}  // namespace detail

// For an index of the schema tables: returns the current release's T, which is default-constructed
// at its first use in that release and lives for the whole program.
template <class T>
const T& per_release() {
  return detail::select_instance<T>(index_of(release()), std::make_index_sequence<kReleaseCount>());
}

}  // namespace skiff::api
