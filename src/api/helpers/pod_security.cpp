// The checks of the Pod Security Standards.
#include "skiff/api/pod_security.hpp"

#include <algorithm>
#include <array>
#include <set>

#include "skiff/api/version.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::pod_security {
namespace {

using corev1::Container;
using corev1::PodSpec;
using metav1::ObjectMeta;
using Names = std::vector<std::string>;
using Violations = std::vector<Violation>;

std::string quoted(const auto& names) {
  std::string out;
  for (const std::string& name : names) out += (out.empty() ? "\"" : ", \"") + name + '"';
  return out;
}

std::string plural(std::string_view noun, std::size_t count) {
  return std::string(noun) + (count == 1 ? "" : "s");
}

std::string containers_named(const Names& names) {
  return plural("container", names.size()) + ' ' + quoted(names);
}

// The pod and containers that set forbidden values, and those values.
struct Violators {
  bool pod = false;
  Names containers;
  std::set<std::string> values;

  bool any() const { return pod || !containers.empty(); }
  // "pod and container "a""
  std::string names() const {
    if (containers.empty()) return "pod";
    return (pod ? "pod and " : "") + containers_named(containers);
  }
};

template <class F>
void each_container(PodSpec spec, F&& visit) {
  for (const Container container : spec.init_containers()) visit(container);
  for (const Container container : spec.containers()) visit(container);
  // An ephemeral container has all the fields of a container.
  for (const auto container : spec.ephemeral_containers()) visit(Container(container.json()));
}

// `bad(x, values)` returns whether a container violates the check, and adds the offending values.
template <class F>
Violators containers_where(PodSpec spec, F&& bad) {
  Violators out;
  each_container(spec, [&](Container container) {
    if (bad(container, out.values)) out.containers.push_back(container.name());
  });
  return out;
}

// The same for every securityContext, the pod's included.
template <class F>
Violators contexts_where(PodSpec spec, F&& bad) {
  Violators out = containers_where(spec, [&](Container container, auto& values) {
    return bad(container.security_context(), values);
  });
  out.pod = bad(spec.security_context(), out.values);
  return out;
}

bool in_user_namespace(PodSpec spec) { return spec.has_host_users() && !spec.host_users(); }
bool on_windows(PodSpec spec) { return spec.os().name() == corev1::OSName::kWindows; }

// -- Baseline -------------------------------------------------------------------------------------

bool is_unconfined(auto profile, std::set<std::string>& values) {
  using Type = decltype(profile.type());
  const Type type = profile.type();
  if (!profile.is_set() || type == Type::kRuntimeDefault || type == Type::kLocalhost) return false;
  values.insert(type.str());
  return true;
}

void app_armor(ObjectMeta metadata, PodSpec spec, Violations& found) {
  Violators violators = contexts_where(spec, [](auto context, auto& values) {
    return is_unconfined(context.app_armor_profile(), values);
  });
  Names values(violators.values.begin(), violators.values.end());
  std::set<std::string> annotations;
  for (const Member& m : metadata.annotations().members()) {
    const auto& value = m.value.as_string();
    if (m.name.starts_with("container.apparmor.security.beta.kubernetes.io/") && !value.empty() &&
        value != "runtime/default" && !value.starts_with("localhost/")) {
      annotations.insert(std::string(m.name) + "=\"" + value + '"');
    }
  }
  if (!violators.any() && annotations.empty()) return;
  std::string names = violators.any() ? violators.names() : "";
  if (!annotations.empty()) {
    names += (names.empty() ? "" : " and ") + plural("annotation", annotations.size());
    values.insert(values.end(), annotations.begin(), annotations.end());
  }
  found.push_back({plural("forbidden AppArmor profile", values.size()),
                   names + " must not set AppArmor profile type to " + quoted(values)});
}

Violators adding_other_than(PodSpec spec, const std::set<std::string>& allowed) {
  return containers_where(spec, [&](Container container, auto& values) {
    bool bad = false;
    for (const auto& c : container.security_context().capabilities().add()) {
      if (allowed.contains(c)) continue;
      values.insert(c);
      bad = true;
    }
    return bad;
  });
}

void added_capabilities(ObjectMeta, PodSpec spec, Violations& found) {
  static const std::set<std::string> allowed{
      "AUDIT_WRITE", "CHOWN",  "DAC_OVERRIDE", "FOWNER", "FSETID",           "KILL",      "MKNOD",
      "SETFCAP",     "SETGID", "SETPCAP",      "SETUID", "NET_BIND_SERVICE", "SYS_CHROOT"};
  const Violators violators = adding_other_than(spec, allowed);
  if (!violators.any()) return;
  found.push_back({"non-default capabilities", violators.names() + " must not include " +
                                                   quoted(violators.values) +
                                                   " in securityContext.capabilities.add"});
}

void host_namespaces(ObjectMeta, PodSpec spec, Violations& found) {
  std::string shared;
  const std::pair<const char*, bool> fields[] = {{"hostNetwork", spec.host_network()},
                                                 {"hostPID", spec.host_pid()},
                                                 {"hostIPC", spec.host_ipc()}};
  for (const auto& [name, set] : fields) {
    if (!set) continue;
    shared += (shared.empty() ? "" : ", ") + std::string(name) + "=true";
  }
  if (!shared.empty()) found.push_back({"host namespaces", shared});
}

void host_paths(ObjectMeta, PodSpec spec, Violations& found) {
  Names names;
  for (const auto v : spec.volumes()) {
    if (v.has_host_path()) names.push_back(v.name());
  }
  if (names.empty()) return;
  found.push_back({"hostPath volumes", plural("volume", names.size()) + ' ' + quoted(names)});
}

void host_ports(ObjectMeta, PodSpec spec, Violations& found) {
  const Violators violators = containers_where(spec, [](Container container, auto& values) {
    bool bad = false;
    for (const auto port : container.ports()) {
      if (port.host_port() == 0) continue;
      values.insert(fmt::to_string(port.host_port()));
      bad = true;
    }
    return bad;
  });
  if (!violators.any()) return;
  std::string ports;
  for (const std::string& p : violators.values) ports += (ports.empty() ? "" : ", ") + p;
  found.push_back({"hostPort", violators.names() +
                                   (violators.containers.size() == 1 ? " uses " : " use ") +
                                   plural("hostPort", violators.values.size()) + ' ' + ports});
}

void probed_hosts(ObjectMeta, PodSpec spec, Violations& found) {
  Violators violators = containers_where(spec, [](Container container, auto& values) {
    bool bad = false;
    const auto check = [&](auto handler) {
      for (const auto& host : {handler.http_get().host(), handler.tcp_socket().host()}) {
        if (host.empty()) continue;
        values.insert(host);
        bad = true;
      }
    };
    check(container.liveness_probe());
    check(container.readiness_probe());
    check(container.startup_probe());
    check(container.lifecycle().post_start());
    check(container.lifecycle().pre_stop());
    return bad;
  });
  if (!violators.any()) return;
  std::sort(violators.containers.begin(), violators.containers.end());
  found.push_back({"probe or lifecycle host",
                   violators.names() + (violators.containers.size() == 1 ? " uses " : " use ") +
                       plural("probe or lifecycle host", violators.values.size()) + ' ' +
                       quoted(violators.values)});
}

void privileged(ObjectMeta, PodSpec spec, Violations& found) {
  const Violators violators = containers_where(
      spec, [](Container container, auto&) { return container.security_context().privileged(); });
  if (!violators.any()) return;
  found.push_back(
      {"privileged", violators.names() + " must not set securityContext.privileged=true"});
}

void proc_mount(ObjectMeta, PodSpec spec, Violations& found) {
  const Violators violators = containers_where(spec, [](Container container, auto& values) {
    const auto type = container.security_context().proc_mount();
    if (!type.is_set() || type == corev1::ProcMountType::kDefault) return false;
    values.insert(type.str());
    return true;
  });
  if (!violators.any()) return;
  found.push_back({"procMount", violators.names() + " must not set securityContext.procMount to " +
                                    quoted(violators.values)});
}

template <bool engine_allowed>
void se_linux(ObjectMeta, PodSpec spec, Violations& found) {
  bool user = false;
  bool role = false;
  const Violators violators = contexts_where(spec, [&](auto context, auto& values) {
    const auto options = context.se_linux_options();
    const auto& type = options.type();
    const bool allowed = type.empty() || type == "container_t" || type == "container_init_t" ||
                         type == "container_kvm_t" ||
                         (engine_allowed && type == "container_engine_t");
    if (!allowed) values.insert(type);
    const bool sets_user = !options.user().empty();
    const bool sets_role = !options.role().empty();
    user = user || sets_user;
    role = role || sets_role;
    return !allowed || sets_user || sets_role;
  });
  if (!violators.any()) return;
  std::string what;
  const auto add = [&](const std::string& part) { what += (what.empty() ? "" : "; ") + part; };
  if (!violators.values.empty())
    add(plural("type", violators.values.size()) + ' ' + quoted(violators.values));
  if (user) add("user may not be set");
  if (role) add("role may not be set");
  found.push_back({"seLinuxOptions",
                   violators.names() + " set forbidden securityContext.seLinuxOptions: " + what});
}

void seccomp_annotations(ObjectMeta metadata, PodSpec spec, Violations& found) {
  std::set<std::string> bad;
  const auto visit = [&](const std::string& name) {
    const Value& value = metadata.annotations().json()[name];
    const auto& profile = value.as_string();
    if (value.is_null() || profile == "runtime/default" || profile == "docker/default" ||
        profile.starts_with("localhost/")) {
      return;
    }
    bad.insert(name + "=\"" + profile + '"');
  };
  visit("seccomp.security.alpha.kubernetes.io/pod");
  each_container(spec, [&](Container container) {
    visit("container.seccomp.security.alpha.kubernetes.io/" + container.name());
  });
  if (bad.empty()) return;
  std::string list;
  for (const std::string& b : bad) list += (list.empty() ? "" : ", ") + b;
  found.push_back({"seccompProfile", "forbidden " + plural("annotation", bad.size()) + ' ' + list});
}

void seccomp(ObjectMeta, PodSpec spec, Violations& found) {
  const Violators violators = contexts_where(spec, [](auto context, auto& values) {
    return is_unconfined(context.seccomp_profile(), values);
  });
  if (!violators.any()) return;
  found.push_back({"seccompProfile", violators.names() +
                                         " must not set securityContext.seccompProfile.type to " +
                                         quoted(violators.values)});
}

// The version of Kubernetes 1.x from which the sysctl counts as safe.
struct SafeSysctl {
  std::string_view name;
  int since;
};
constexpr std::array<SafeSysctl, 14> kSafeSysctls{{{"kernel.shm_rmid_forced", 0},
                                                   {"net.ipv4.ip_local_port_range", 0},
                                                   {"net.ipv4.tcp_syncookies", 0},
                                                   {"net.ipv4.ping_group_range", 0},
                                                   {"net.ipv4.ip_unprivileged_port_start", 0},
                                                   {"net.ipv4.ip_local_reserved_ports", 27},
                                                   {"net.ipv4.tcp_keepalive_time", 29},
                                                   {"net.ipv4.tcp_fin_timeout", 29},
                                                   {"net.ipv4.tcp_keepalive_intvl", 29},
                                                   {"net.ipv4.tcp_keepalive_probes", 29},
                                                   {"net.ipv4.tcp_rmem", 32},
                                                   {"net.ipv4.tcp_wmem", 32},
                                                   {"net.ipv4.tcp_slow_start_after_idle", 37},
                                                   {"net.ipv4.tcp_notsent_lowat", 37}}};

template <int minor>
void sysctls_of(ObjectMeta, PodSpec spec, Violations& found) {
  std::string bad;
  for (const auto sysctl : spec.security_context().sysctls()) {
    const auto& name = sysctl.name();
    if (!is_safe_sysctl(name, minor)) bad += (bad.empty() ? "" : ", ") + name;
  }
  if (!bad.empty()) found.push_back({"forbidden sysctls", bad});
}

void host_process(ObjectMeta, PodSpec spec, Violations& found) {
  const Violators violators = contexts_where(
      spec, [](auto context, auto&) { return context.windows_options().host_process(); });
  if (!violators.any()) return;
  found.push_back(
      {"hostProcess",
       violators.names() + " must not set securityContext.windowsOptions.hostProcess=true"});
}

// -- Restricted -----------------------------------------------------------------------------------

void escalation(ObjectMeta, PodSpec spec, Violations& found) {
  const Violators violators = containers_where(spec, [](Container container, auto&) {
    const auto context = container.security_context();
    return !context.has_allow_privilege_escalation() || context.allow_privilege_escalation();
  });
  if (!violators.any()) return;
  found.push_back({"allowPrivilegeEscalation != false",
                   violators.names() + " must set securityContext.allowPrivilegeEscalation=false"});
}

void dropped_capabilities(ObjectMeta, PodSpec spec, Violations& found) {
  const Violators not_dropping = containers_where(spec, [](Container container, auto&) {
    return !container.security_context().capabilities().drop().contains("ALL");
  });
  const Violators add = adding_other_than(spec, {"NET_BIND_SERVICE"});
  if (!not_dropping.any() && !add.any()) return;
  std::string what;
  if (not_dropping.any())
    what = not_dropping.names() + " must set securityContext.capabilities.drop=[\"ALL\"]";
  if (add.any()) {
    what += (what.empty() ? "" : "; ") + add.names() + " must not include " + quoted(add.values) +
            " in securityContext.capabilities.add";
  }
  found.push_back({"unrestricted capabilities", what});
}

void volume_types(ObjectMeta, PodSpec spec, Violations& found) {
  constexpr std::array<std::string_view, 9> allowed{
      "configMap", "csi",   "downwardAPI",           "emptyDir",
      "ephemeral", "image", "persistentVolumeClaim", "projected",
      "secret"};
  Names names;
  std::set<std::string> types;
  for (const auto volume : spec.volumes()) {
    std::string type = "unknown";
    for (const Member& m : volume.json().members()) {
      if (m.name != "name") type = m.name;
    }
    if (std::find(allowed.begin(), allowed.end(), type) != allowed.end()) continue;
    names.push_back(volume.name());
    types.insert(type);
  }
  if (names.empty()) return;
  found.push_back({"restricted volume types", plural("volume", names.size()) + ' ' + quoted(names) +
                                                  (names.size() == 1 ? " uses " : " use ") +
                                                  plural("restricted volume type", types.size()) +
                                                  ' ' + quoted(types)});
}

void non_root(ObjectMeta, PodSpec spec, Violations& found) {
  const bool pod_is_non_root = spec.security_context().run_as_non_root();
  const Violators explicitly_root = contexts_where(spec, [](auto context, auto&) {
    return context.has_run_as_non_root() && !context.run_as_non_root();
  });
  if (explicitly_root.any()) {
    found.push_back({"runAsNonRoot != true",
                     explicitly_root.names() + " must not set securityContext.runAsNonRoot=false"});
    return;
  }
  const Violators unset = containers_where(spec, [&](Container container, auto&) {
    return !pod_is_non_root && !container.security_context().has_run_as_non_root();
  });
  if (!unset.any()) return;
  found.push_back({"runAsNonRoot != true",
                   "pod or " + unset.names() + " must set securityContext.runAsNonRoot=true"});
}

void run_as_user(ObjectMeta, PodSpec spec, Violations& found) {
  const Violators violators = contexts_where(spec, [](auto context, auto&) {
    return context.has_run_as_user() && context.run_as_user() == 0;
  });
  if (violators.any())
    found.push_back({"runAsUser=0", violators.names() + " must not set runAsUser=0"});
}

void seccomp_required(ObjectMeta metadata, PodSpec spec, Violations& found) {
  const std::size_t before = found.size();
  seccomp(metadata, spec, found);
  if (found.size() != before || spec.security_context().has_seccomp_profile()) return;
  const Violators unset = containers_where(spec, [](Container container, auto&) {
    return !container.security_context().has_seccomp_profile();
  });
  if (!unset.any()) return;
  found.push_back({"seccompProfile",
                   "pod or " + unset.names() +
                       " must set securityContext.seccompProfile.type to \"RuntimeDefault\" or "
                       "\"Localhost\""});
}

using Check = void (*)(ObjectMeta metadata, PodSpec spec, Violations& found);

// Windows pods are exempt from these checks since v1.25.
template <Check check>
void on_linux(ObjectMeta metadata, PodSpec spec, Violations& found) {
  if (!on_windows(spec)) check(metadata, spec, found);
}

template <Check check>
void outside_user_namespaces(ObjectMeta metadata, PodSpec spec, Violations& found) {
  if (!in_user_namespace(spec)) check(metadata, spec, found);
}

struct Rule {
  Level level;
  int since;  // minor versions of Kubernetes 1.x, both included
  int until;
  Check check;
  // A baseline rule from this version on is covered by a stricter one at level restricted.
  int superseded_since = kLatest + 1;
};

constexpr Level kBaseline = Level::baseline;
constexpr Level kRestricted = Level::restricted;

// In the order in which upstream reports.
constexpr std::array<Rule, 31> kRules{{
    {kBaseline, 0, kLatest, app_armor},
    {kBaseline, 0, kLatest, added_capabilities, 22},
    {kBaseline, 0, kLatest, host_namespaces},
    {kBaseline, 0, kLatest, host_paths, 0},
    {kBaseline, 0, kLatest, host_ports},
    {kBaseline, 34, kLatest, probed_hosts},
    {kBaseline, 0, kLatest, privileged},
    {kBaseline, 0, 34, proc_mount},
    {kBaseline, 35, kLatest, outside_user_namespaces<proc_mount>, 35},
    {kBaseline, 0, 30, se_linux<false>},
    {kBaseline, 31, kLatest, se_linux<true>},
    {kBaseline, 0, 18, seccomp_annotations},
    {kBaseline, 19, kLatest, seccomp, 19},
    {kBaseline, 0, 26, sysctls_of<0>},
    {kBaseline, 27, 28, sysctls_of<27>},
    {kBaseline, 29, 31, sysctls_of<29>},
    {kBaseline, 32, 36, sysctls_of<32>},
    {kBaseline, 37, kLatest, sysctls_of<37>},
    {kBaseline, 0, kLatest, host_process},
    {kRestricted, 8, 24, escalation},
    {kRestricted, 25, kLatest, on_linux<escalation>},
    {kRestricted, 22, 24, dropped_capabilities},
    {kRestricted, 25, kLatest, on_linux<dropped_capabilities>},
    {kRestricted, 35, kLatest, proc_mount},
    {kRestricted, 0, kLatest, volume_types},
    {kRestricted, 0, 34, non_root},
    {kRestricted, 35, kLatest, outside_user_namespaces<non_root>},
    {kRestricted, 23, 34, run_as_user},
    {kRestricted, 35, kLatest, outside_user_namespaces<run_as_user>},
    {kRestricted, 19, 24, seccomp_required},
    {kRestricted, 25, kLatest, on_linux<seccomp_required>},
}};

constexpr std::string_view kLabelPrefix = "pod-security.kubernetes.io/";

void add_error(FieldErrors* errors, const std::string& label, const Value& value,
               std::string_view reason) {
  if (errors) errors->invalid("metadata.labels[" + label + ']', value, std::string(reason));
}

// Returns whether the label is present and valid.
bool read_level(const Value& labels, std::string_view mode, Level& level, FieldErrors* errors) {
  const std::string label = std::string(kLabelPrefix) + std::string(mode);
  const Value& value = labels[label];
  if (value.is_null()) return false;
  const auto& text = value.as_string();
  if (text == "privileged") {
    level = Level::privileged;
  } else if (text == "baseline") {
    level = Level::baseline;
  } else if (text == "restricted") {
    level = Level::restricted;
  } else {
    add_error(errors, label, value, "must be one of privileged, baseline, restricted");
    level = mode == "enforce" ? Level::restricted : Level::privileged;
    return false;
  }
  return true;
}

void read_version(const Value& labels, std::string_view mode, int& minor, FieldErrors* errors) {
  const std::string label = std::string(kLabelPrefix) + std::string(mode) + "-version";
  const Value& value = labels[label];
  const std::string_view text = value.as_string();
  if (value.is_null()) return;
  if (text == "latest") {
    minor = kLatest;
    return;
  }
  const bool well_formed =
      text.starts_with("v1.") && text.size() > 3 && (text.size() == 4 || text[3] != '0');
  const int number = well_formed ? parse_integer<int>(text.substr(3)).value_or(-1) : -1;
  if (number >= 0 && number < kLatest) {
    minor = number;
  } else {
    add_error(errors, label, value, "must be \"latest\" or \"v1.x\"");
  }
}

}  // namespace

bool is_safe_sysctl(std::string_view name, int minor) {
  minor = std::min(minor, release().minor);
  return std::any_of(kSafeSysctls.begin(), kSafeSysctls.end(),
                     [&](const SafeSysctl& s) { return s.name == name && s.since <= minor; });
}

std::string to_string(const Policy& policy) {
  constexpr std::array<std::string_view, 3> names{"privileged", "baseline", "restricted"};
  const std::string version =
      policy.minor == kLatest ? "latest" : fmt::format("v1.{}", policy.minor);
  return std::string(names[static_cast<std::size_t>(policy.level)]) + ':' + version;
}

std::vector<Violation> violations(const Policy& policy, ObjectMeta metadata, PodSpec spec) {
  Violations found;
  const int minor = std::min(policy.minor, release().minor);
  for (const Rule& rule : kRules) {
    if (rule.level > policy.level || minor < rule.since || minor > rule.until) {
      continue;
    }
    if (policy.level == Level::restricted && minor >= rule.superseded_since) continue;
    rule.check(metadata, spec, found);
  }
  return found;
}

std::string describe(const std::vector<Violation>& found, bool details) {
  std::string out;
  for (const Violation& v : found) {
    if (!out.empty()) out += ", ";
    out += v.reason;
    if (details && !v.detail.empty()) out += " (" + v.detail + ')';
  }
  return out;
}

Policies policies_of(const Value& labels, FieldErrors* errors, const Policies& defaults) {
  Policies out = defaults;
  if (labels.empty()) return out;
  const bool enforces = read_level(labels, "enforce", out.enforce.level, errors);
  read_version(labels, "enforce", out.enforce.minor, errors);
  read_level(labels, "audit", out.audit.level, errors);
  read_version(labels, "audit", out.audit.minor, errors);
  read_level(labels, "warn", out.warn.level, errors);
  read_version(labels, "warn", out.warn.minor, errors);
  const auto has_label = [&](std::string_view name) {
    return labels.has(std::string(kLabelPrefix) + std::string(name));
  };
  if (enforces && !has_label("warn") && out.enforce.level > out.warn.level) {
    out.warn.level = out.enforce.level;
    if (!has_label("warn-version")) out.warn.minor = out.enforce.minor;
  }
  return out;
}

}  // namespace skiff::api::pod_security
