#include "spec/container_config.hpp"

#include "common/node_policy.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/node/runtime/program_name.hpp"
#include "spec/admission.hpp"
#include "spec/dns.hpp"
#include "spec/resources.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::size_t kMaxHostname = 64;  // the kernel's

// Keeps the values of variables out of the error for a program that cannot be executed.
void name_expanded_program(corev1::Container container, runtime::ContainerConfig& config) {
  const auto& entrypoint = config.image_config.entrypoint;
  const bool has_entrypoint = !entrypoint.empty() && !entrypoint.front().empty();
  const bool is_argument = config.command.empty();
  if (is_argument && (has_entrypoint || config.args.empty())) return;
  const std::string written = is_argument ? container.args()[0] : container.command()[0];
  if (written != (is_argument ? config.args : config.command).front())
    config.annotations[runtime::kProgramNameAnnotation] = written;
}

Result<void> check_non_root(const runtime::SecurityContext& security, const std::string& image_user,
                            const std::string& subject) {
  if (security.run_as_user) {
    if (*security.run_as_user != 0) return {};
    return invalid("container's runAsUser breaks non-root policy " + subject);
  }
  const auto uid = runtime::image_uid(image_user);
  if (uid == 0) {
    return invalid("container has runAsNonRoot and image will run as root " + subject);
  }
  if (!uid) {
    const std::string user = image_user.substr(0, image_user.find(':'));
    return invalid("container has runAsNonRoot and image has non-numeric user (" + user +
                   "), cannot verify user is non-root " + subject);
  }
  // Some runtimes truncate such an ID, possibly to 0.
  if (*uid < 0 || *uid > INT32_MAX) {
    return invalid(fmt::format(
        "container has runAsNonRoot and image has an invalid user id ({}) {}", *uid, subject));
  }
  return {};
}

runtime::SeccompConfig seccomp_config(corev1::Pod pod, corev1::Container container,
                                      const Options& options) {
  using Type = corev1::SeccompProfileType;
  const auto context = container.security_context();
  const auto profile = context.has_seccomp_profile()
                           ? context.seccomp_profile()
                           : pod.spec().security_context().seccomp_profile();
  if (profile.type() == Type::kLocalhost) {
    return {runtime::SeccompType::localhost, profile.localhost_profile()};
  }
  const bool unconfined =
      profile.is_set() ? profile.type() == Type::kUnconfined : !options.seccomp_default;
  return {unconfined ? runtime::SeccompType::unconfined : runtime::SeccompType::runtime_default,
          ""};
}

runtime::SecurityContext security_context(corev1::Pod pod, corev1::Container container) {
  runtime::SecurityContext s;
  const auto container_context = container.security_context();
  // The container's settings take precedence over the pod's.
  const auto pod_context = pod.spec().security_context();
  s.privileged = container_context.privileged();
  s.no_new_privileges = container_context.has_allow_privilege_escalation() &&
                        !container_context.allow_privilege_escalation() && !s.privileged;
  s.read_only_root = container_context.read_only_root_filesystem();
  s.add_capabilities = api::to_vector(container_context.capabilities().add());
  s.drop_capabilities = api::to_vector(container_context.capabilities().drop());
  if (pod_context.has_run_as_user()) s.run_as_user = pod_context.run_as_user();
  if (container_context.has_run_as_user()) s.run_as_user = container_context.run_as_user();
  if (pod_context.has_run_as_group()) s.run_as_group = pod_context.run_as_group();
  if (container_context.has_run_as_group()) s.run_as_group = container_context.run_as_group();
  for (const auto g : pod_context.supplemental_groups()) {
    s.supplemental_groups.push_back(g);
  }
  if (pod_context.has_fs_group()) s.supplemental_groups.push_back(pod_context.fs_group());
  s.strict_supplemental_groups =
      pod_context.supplemental_groups_policy() == corev1::SupplementalGroupsPolicy::kStrict;
  s.apparmor = apparmor_of(pod, container);
  const auto selinux = container_context.has_se_linux_options()
                           ? container_context.se_linux_options()
                           : pod_context.se_linux_options();
  for (const auto& [part, value] : selinux.json().members()) {
    if (!s.privileged) s.selinux[part] = value.as_string();
  }
  if (container_context.proc_mount() == corev1::ProcMountType::kUnmasked) {
    s.masked_paths.emplace();
    s.readonly_paths.emplace();
  }
  return s;
}

// The runtime keeps the pod's settings, such as its groups, once for each container.
Result<void> check_security_context_size(corev1::PodSpec spec) {
  constexpr std::size_t kSmallBytes = 4096, kMaxBytes = 4U << 20U;
  const std::size_t bytes = spec.security_context().json().footprint();
  const std::size_t copies =
      spec.containers().size() + spec.init_containers().size() + spec.ephemeral_containers().size();
  if (bytes <= kSmallBytes || copies <= kMaxBytes / bytes) return {};
  return invalid(fmt::format("the pod's securityContext is too large for {} containers", copies));
}

// An image can have been pulled by several names. Prefers the one in the pod's spec.
std::string repository_digest(const runtime::Image& image, const std::string& name,
                              const std::string& default_registry) {
  const auto parsed = runtime::ImageReference::parse(name);
  if (!parsed || image.digests.empty()) return "";
  const runtime::ImageReference wanted = runtime::normalize_reference(*parsed, default_registry);
  for (const std::string& digest : image.digests) {
    if (digest.starts_with(wanted.name() + "@" + wanted.digest)) return digest;
  }
  return image.digests.front();
}

}  // namespace

std::string qualified_image(const std::string& name, const std::string& default_registry) {
  const auto parsed = runtime::ImageReference::parse(name);
  return parsed ? runtime::normalize_reference(*parsed, default_registry).to_string() : name;
}

std::string log_directory_name(corev1::Pod pod) {
  return pod.ns() + "_" + pod.name() + "_" + pod.uid();
}

std::string container_log_name(const std::string& container, int attempt) {
  return fmt::format("{}/{}.log", container, attempt);
}

Result<runtime::SandboxConfig> sandbox_config(corev1::Pod pod, const Options& options,
                                              std::uint32_t attempt) {
  SKIFF_CHECK(check_node_policy(options.pod_security, pod));
  const auto spec = pod.spec();
  runtime::SandboxConfig c;
  c.name = pod.name();
  c.name_space = pod.ns();
  c.uid = pod.uid();
  c.attempt = attempt;
  for (const auto [key, value] : pod.labels()) c.labels[std::string(key)] = value;
  for (const auto [key, value] : pod.annotations()) c.annotations[std::string(key)] = value;
  c.host_network = spec.host_network();
  c.host_pid = spec.host_pid();
  c.host_ipc = spec.host_ipc();
  c.share_process_namespace = spec.share_process_namespace();
  if (!c.host_network) {
    const HostName name = host_name_of(pod, options.cluster_domain);
    c.hostname = spec.set_hostname_as_fqdn() ? name.full() : name.host;
    if (c.hostname.size() > kMaxHostname) {
      return invalid(
          fmt::format("failed to construct FQDN from pod hostname and cluster domain, FQDN {} is "
                      "too long ({} characters is the max, {} characters requested)",
                      c.hostname, kMaxHostname, c.hostname.size()));
    }
  }
  for (const auto list : {spec.init_containers(), spec.containers()}) {
    for (const auto container : list) c.privileged |= container.security_context().privileged();
  }
  c.security = security_context(pod, api::absent<corev1::Container>());
  c.user_namespace = spec.has_host_users() && !spec.host_users();
  c.log_directory = options.log_dir + "/" + log_directory_name(pod);
  c.qos_class = qos_class_of(pod);
  c.resources = pod_resources(pod);
  if (options.pod_pids_limit > 0) c.resources.pids_limit = options.pod_pids_limit;
  for (const auto s : spec.security_context().sysctls()) {
    c.sysctls[sysctl_name(s.name())] = s.value();
  }
  return c;
}

Result<runtime::ContainerConfig> container_config(corev1::Pod pod, corev1::Container container,
                                                  const runtime::Image& image,
                                                  const Environment& environment,
                                                  const Options& options) {
  SKIFF_CHECK(check_node_policy(options.pod_security, pod, container.name()));
  SKIFF_CHECK(check_security_context_size(pod.spec()));
  runtime::ContainerConfig c;
  c.name = container.name();
  c.image = container.image();
  c.image_id = image.id;
  c.image_digest = repository_digest(image, c.image, options.default_registry);
  c.image_config = image.config;
  c.rootfs.lower_dirs = image.layers;
  Budget expanded(environment.max_bytes());
  for (const auto& part : container.command()) {
    SKIFF_TRY(c.command.emplace_back(), expand(part, environment, expanded));
  }
  for (const auto& part : container.args()) {
    SKIFF_TRY(c.args.emplace_back(), expand(part, environment, expanded));
  }
  name_expanded_program(container, c);
  c.working_dir = container.working_dir();
  c.env.assign(environment.begin(), environment.end());
  c.stdin_open = container.stdin_();
  c.stdin_once = container.stdin_once();
  c.tty = container.tty();
  c.stop_signal = container.lifecycle().stop_signal().str();
  c.resources = container_resources(pod, container);
  c.security = security_context(pod, container);
  if (const auto own = container.security_context();
      own.has_run_as_non_root() ? own.run_as_non_root()
                                : pod.spec().security_context().run_as_non_root()) {
    const std::string subject =
        "(pod: \"" + format_pod(pod) + "\", container: " + container.name() + ")";
    SKIFF_CHECK(check_non_root(c.security, image.config.user, subject));
  }
  c.security.seccomp = seccomp_config(pod, container, options);
  return c;
}

}  // namespace skiff::kubelet
