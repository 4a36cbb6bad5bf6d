// Builds a container's environment variables, including service links ("Define Environment
// Variables").
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/object_cache.hpp"
#include "common/pod.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::kubelet {

// Applies to a container's environment, and separately to its command and arguments. execve(2)
// accepts at most 6 MiB for all of them together.
inline constexpr std::size_t kMaxExpandedBytes = 8U << 20U;
// The reason of an error that a higher limit might avoid.
inline constexpr ErrorReason kExpansionTooLarge{"ExpansionTooLarge"};

// What a variable counts against that limit.
std::size_t variable_bytes(std::string_view name, std::string_view value);

// The sources of values that are not in the pod spec.
struct EnvironmentSources {
  std::string pod_ip, second_pod_ip;  // the second: of the other family, or ""
  std::string host_ip, second_host_ip;
  std::vector<Ptr<corev1::Service>> services;           // may include those of other namespaces
  std::map<std::string, std::string> node_allocatable;  // resourceFieldRef without a limit
  // fileKeyRef: a file in one of the pod's volumes; not_found when there is none.
  std::function<Task<Result<std::string>>(PodPtr pod, std::string volume, std::string path)>
      read_file;
  std::size_t max_bytes = kMaxExpandedBytes;
};

// Variables in the order of their first definition.
class Environment {
 public:
  using Variable = std::pair<std::string, std::string>;
  explicit Environment(std::size_t max_bytes) : max_bytes_(max_bytes), bytes_(max_bytes) {}
  Environment() = default;
  Environment(std::initializer_list<Variable> variables);

  void put(const std::string& name, std::string value);
  const std::string* find(std::string_view name) const;  // null if undefined
  // Code::invalid once all definitions, including overridden ones, exceed max_bytes().
  Result<void> check_size() const;
  std::size_t max_bytes() const { return max_bytes_; }
  auto begin() const { return variables_.begin(); }
  auto end() const { return variables_.end(); }

 private:
  std::vector<Variable> variables_;
  std::map<std::string, std::size_t, std::less<>> positions_;
  std::size_t max_bytes_ = kMaxExpandedBytes;
  Budget bytes_{kMaxExpandedBytes};
};

// Code::invalid when a reference cannot be resolved: the container waits with
// CreateContainerConfigError.
Task<Result<Environment>> make_environment(PodPtr pod, std::string container,
                                           EnvironmentSources sources, ObjectCache* objects);

// Replaces $(NAME) with the value of the variable and $$ with $. Unknown references stay unchanged.
// Substituted values are charged to `bytes`; Code::invalid if they exceed it.
Result<std::string> expand(std::string_view text, const Environment& environment, Budget& bytes);
// The same for a subPathExpr: invalid when a variable has no value.
Result<std::string> expand_path(std::string_view text, const Environment& environment);
// Returns the value of `name` in the text of an environment file: lines NAME='value', where the
// value may span several lines, and comments (KEP-3721). Empty when the file does not set it.
Result<std::optional<std::string>> env_file_value(std::string_view text, std::string_view name);

// A downward API field ("metadata.labels['app']", "status.podIP", ...) as text.
Result<std::string> downward_field(corev1::Pod pod, const std::string& path,
                                   const EnvironmentSources& sources);
// resourceFieldRef: "limits.cpu" and the like, divided and rounded up.
Result<std::string> downward_resource(corev1::Pod pod, const api::ContainersByName& containers,
                                      const std::string& container,
                                      corev1::ResourceFieldSelector reference,
                                      const EnvironmentSources& sources);

}  // namespace skiff::kubelet
