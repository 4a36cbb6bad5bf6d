// Validates the pod fields that depend on the operating system (KEP-2802, KEP-1981).
#include "formats/openapi.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void forbid_fields(FieldErrors& errors, const Path& path, const Value& holder,
                   std::initializer_list<std::string_view> fields, const std::string& os) {
  for (const std::string_view field : fields)
    if (holder.has(field))
      errors.forbidden(child(path, field), "cannot be set for a " + os + " pod");
}

void validate_linux_pod(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  forbid_fields(errors, child(path, "securityContext"), spec.security_context().json(),
                {"windowsOptions"}, "linux");
  for_each_container(path, spec, [&](const Path& here, corev1::Container container) {
    forbid_fields(errors, child(here, "securityContext"), container.security_context().json(),
                  {"windowsOptions"}, "linux");
  });
}

void validate_windows_pod(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  forbid_fields(errors, path, spec.json(),
                {"hostUsers", "hostPID", "hostIPC", "shareProcessNamespace", "resources"},
                "windows");
  forbid_fields(errors, child(path, "securityContext"), spec.security_context().json(),
                {"appArmorProfile", "seLinuxOptions", "seLinuxChangePolicy", "seccompProfile",
                 "fsGroup", "fsGroupChangePolicy", "sysctls", "runAsUser", "runAsGroup",
                 "supplementalGroups", "supplementalGroupsPolicy"},
                "windows");
  for_each_container(path, spec, [&](const Path& here, corev1::Container container) {
    forbid_fields(errors, child(here, "securityContext"), container.security_context().json(),
                  {"appArmorProfile", "seLinuxOptions", "seccompProfile", "capabilities",
                   "readOnlyRootFilesystem", "privileged", "allowPrivilegeEscalation", "procMount",
                   "runAsUser", "runAsGroup"},
                  "windows");
  });
}

void validate_host_process(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  const auto of_pod = spec.security_context().windows_options();
  bool some = false, all = true;
  for (const auto list : container_lists(spec)) {
    for (const corev1::Container container : list) {
      const auto own = container.security_context().windows_options();
      const bool host_process = (own.has_host_process() ? own : of_pod).host_process();
      if (of_pod.has_host_process() && host_process != of_pod.host_process())
        errors.invalid(child(path, "securityContext.windowsOptions.hostProcess"),
                       of_pod.host_process(), "must equal that of container " + container.name());
      some = some || host_process;
      all = all && host_process;
    }
  }
  if (some && !all) errors.invalid(path, "", "either all or no containers must be hostProcess");
  if (some && !spec.host_network())
    errors.invalid(child(path, "hostNetwork"), false, "must be true for hostProcess containers");
}

// USER or DOMAIN\USER, where the domain is a NetBIOS or DNS name.
bool is_windows_user_name(const std::string& name) {
  static const std::string kDomain =
      R"(([^\\/:*?"<>|.[:cntrl:]][^\\/:*?"<>|[:cntrl:]]{0,14}|[a-zA-Z0-9][a-zA-Z0-9.-]{0,254}))";
  static const std::string kUser = R"([^"/\\:;|=,+*?<>@\[\][:cntrl:]]{1,104})";
  const std::size_t user = name.find('\\') + 1;  // 0 without a domain
  return matches_regex("^(" + kDomain + R"(\\)?)" + kUser + "$", name) &&
         name.find_first_not_of(". ", user) != std::string::npos;
}

void check_windows_options(FieldErrors& errors, const Path& path, const Value& part) {
  constexpr std::size_t kMaxCredentialSpec = 64 * 1024;
  const corev1::WindowsSecurityContextOptions options(part);
  const Path credentials = child(path, "gmsaCredentialSpec");
  if (options.has_gmsa_credential_spec() && options.gmsa_credential_spec().empty())
    errors.invalid(credentials, "", "must not be empty");
  check_max_bytes(errors, credentials, options.gmsa_credential_spec(), kMaxCredentialSpec);
  if (options.has_run_as_user_name() && !is_windows_user_name(options.run_as_user_name()))
    errors.invalid(child(path, "runAsUserName"), options.run_as_user_name(),
                   "must be a Windows user name, optionally after a domain and a backslash");
}

constexpr PartRule kPodOsRules[] = {
    {"io.k8s.api.core.v1.WindowsSecurityContextOptions", check_windows_options},
};

}  // namespace

void validate_pod_os(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  validate_host_process(errors, path, spec);
  if (spec.os().name() == corev1::OSName::kLinux) validate_linux_pod(errors, path, spec);
  if (spec.os().name() == corev1::OSName::kWindows) validate_windows_pod(errors, path, spec);
}

std::span<const PartRule> pod_os_part_rules() { return kPodOsRules; }

}  // namespace skiff::api
