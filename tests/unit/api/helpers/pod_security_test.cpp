#include "skiff/api/pod_security.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/views/core.hpp"

namespace pod_security_test {

using namespace skiff;
using api::Value;
namespace rules = api::pod_security;

namespace {

// Returns the violations of a pod with this spec, e.g. under "restricted:v1.24".
std::string evaluate(std::string_view level, int minor, std::string_view spec,
                     std::string_view metadata = "{}") {
  rules::Policy policy{.minor = minor};
  if (level == "baseline") policy.level = rules::Level::baseline;
  if (level == "restricted") policy.level = rules::Level::restricted;
  const api::Value meta_json = *api::parse_json(metadata), spec_json = *api::parse_json(spec);
  return rules::describe(rules::violations(policy, api::metav1::ObjectMeta(meta_json),
                                           api::corev1::PodSpec(spec_json)));
}

constexpr int kLatest = rules::kLatest;
constexpr std::string_view kHardened = R"({"securityContext":{"runAsNonRoot":true,
  "seccompProfile":{"type":"RuntimeDefault"}},"containers":[{"name":"a","securityContext":{
  "allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"],"add":["NET_BIND_SERVICE"]}}}],
  "volumes":[{"name":"v","configMap":{}},{"name":"i","image":{}}]})";

}  // namespace

TEST_CASE("violations of the baseline Pod Security level", "[api][pod_security]") {
  struct Row {
    std::string_view spec;
    std::string_view wanted;
  };
  const Row rows[] = {
      {R"({"containers":[{"name":"a"}]})", ""},
      {R"({"hostNetwork":true,"hostPID":true})",
       "host namespaces (hostNetwork=true, hostPID=true)"},
      {R"({"containers":[{"name":"a","securityContext":{"privileged":true}}],
           "initContainers":[{"name":"i","securityContext":{"privileged":true}}]})",
       R"(privileged (containers "i", "a" must not set securityContext.privileged=true))"},
      {R"({"containers":[{"name":"a","securityContext":{"capabilities":{"add":["NET_ADMIN","KILL"]}}}]})",
       "non-default capabilities (container \"a\" must not include \"NET_ADMIN\" in "
       "securityContext.capabilities.add)"},
      {R"({"volumes":[{"name":"v","hostPath":{"path":"/"}}]})", R"(hostPath volumes (volume "v"))"},
      {R"({"containers":[{"name":"a","ports":[{"hostPort":80},{"hostPort":443},{}]}]})",
       R"(hostPort (container "a" uses hostPorts 443, 80))"},
      {R"({"securityContext":{"seccompProfile":{"type":"Unconfined"}}})",
       R"(seccompProfile (pod must not set securityContext.seccompProfile.type to "Unconfined"))"},
      {R"({"securityContext":{"seLinuxOptions":{"type":"spc_t","user":"u"}}})",
       "seLinuxOptions (pod set forbidden securityContext.seLinuxOptions: type \"spc_t\"; user may "
       "not be set)"},
      {R"({"securityContext":{"sysctls":[{"name":"kernel.msgmax"},{"name":"net.ipv4.tcp_rmem"}]}})",
       "forbidden sysctls (kernel.msgmax)"},
      {R"({"securityContext":{"appArmorProfile":{"type":"Unconfined"}}})",
       R"(forbidden AppArmor profile (pod must not set AppArmor profile type to "Unconfined"))"},
      {R"({"containers":[{"name":"a","livenessProbe":{"httpGet":{"host":"8.8.8.8"}}}]})",
       R"(probe or lifecycle host (container "a" uses probe or lifecycle host "8.8.8.8"))"},
      {R"({"containers":[{"name":"a","securityContext":{"procMount":"Unmasked"}}]})",
       R"(procMount (container "a" must not set securityContext.procMount to "Unmasked"))"},
      {R"({"hostUsers":false,"containers":[{"name":"a","securityContext":{"procMount":"Unmasked"}}]})",
       ""},
  };
  for (const Row& row : rows) {
    INFO(row.spec);
    CHECK(evaluate("baseline", kLatest, row.spec) == row.wanted);
    CHECK(evaluate("privileged", kLatest, row.spec).empty());
  }
  CHECK(evaluate(
            "baseline", kLatest, "{}",
            R"({"annotations":{"container.apparmor.security.beta.kubernetes.io/a":"unconfined"}})")
            .find("forbidden AppArmor profile (annotation") == 0);
}

TEST_CASE("violations of the restricted Pod Security level", "[api][pod_security]") {
  CHECK(evaluate("restricted", kLatest, kHardened).empty());
  CHECK(evaluate("restricted", kLatest, R"({"containers":[{"name":"a"}]})") ==
        "allowPrivilegeEscalation != false (container \"a\" must set "
        "securityContext.allowPrivilegeEscalation=false), unrestricted capabilities (container "
        "\"a\" must set securityContext.capabilities.drop=[\"ALL\"]), runAsNonRoot != true (pod or "
        "container \"a\" must set securityContext.runAsNonRoot=true), seccompProfile (pod or "
        "container \"a\" must set securityContext.seccompProfile.type to \"RuntimeDefault\" or "
        "\"Localhost\")");
  CHECK(evaluate("restricted", kLatest,
                 R"({"volumes":[{"name":"v","hostPath":{}},{"name":"n","nfs":{}}]})") ==
        "restricted volume types (volumes \"v\", \"n\" use restricted volume types \"hostPath\", "
        "\"nfs\")");
  CHECK(evaluate("restricted", kLatest, R"({"securityContext":{"runAsUser":0}})") ==
        "runAsUser=0 (pod must not set runAsUser=0)");
  // A restricted check supersedes its baseline counterpart.
  const std::string once = evaluate("restricted", kLatest, R"({"containers":[{"name":"a",
      "securityContext":{"seccompProfile":{"type":"Unconfined"}}}]})");
  CHECK(once.find("seccompProfile (") == once.rfind("seccompProfile ("));
}

TEST_CASE("Pod Security checks depend on the policy version", "[api][pod_security]") {
  constexpr std::string_view sysctl =
      R"({"securityContext":{"sysctls":[{"name":"net.ipv4.tcp_rmem"}]}})";
  CHECK(evaluate("baseline", 31, sysctl) == "forbidden sysctls (net.ipv4.tcp_rmem)");
  CHECK(evaluate("baseline", 32, sysctl).empty());
  constexpr std::string_view windows = R"({"os":{"name":"windows"},"securityContext":{
      "runAsNonRoot":true},"containers":[{"name":"a"}]})";
  CHECK(evaluate("restricted", 24, windows).find("allowPrivilegeEscalation") == 0);
  CHECK(evaluate("restricted", 25, windows).empty());
  constexpr std::string_view mapped = R"({"hostUsers":false,"securityContext":{"runAsUser":0,
      "runAsNonRoot":false}})";
  CHECK(evaluate("restricted", 34, mapped).find("runAsNonRoot != true") == 0);
  CHECK(evaluate("restricted", 35, mapped).empty());
}

TEST_CASE("Pod Security levels are read from namespace labels", "[api][pod_security]") {
  const auto read = [](std::string_view labels, api::FieldErrors* errors = nullptr) {
    return rules::policies_of(*api::parse_json(labels), errors);
  };
  const rules::Policies both = read(R"({"pod-security.kubernetes.io/enforce":"baseline",
      "pod-security.kubernetes.io/enforce-version":"v1.30"})");
  CHECK(to_string(both.enforce) == "baseline:v1.30");
  CHECK(to_string(both.warn) == "baseline:v1.30");
  CHECK(to_string(both.audit) == "privileged:latest");
  api::FieldErrors errors;
  const rules::Policies wrong = read(R"({"pod-security.kubernetes.io/enforce":"strict",
      "pod-security.kubernetes.io/warn-version":"1.30"})",
                                     &errors);
  CHECK(to_string(wrong.enforce) == "restricted:latest");
  CHECK(to_string(wrong.warn) == "privileged:latest");
  CHECK(errors.causes().size() == 2);
}

TEST_CASE("a sysctl is safe from the version that allowed it") {
  CHECK(rules::is_safe_sysctl("net.ipv4.tcp_rmem"));
  CHECK(rules::is_safe_sysctl("net.ipv4.tcp_rmem", 32));
  CHECK_FALSE(rules::is_safe_sysctl("net.ipv4.tcp_rmem", 31));
  CHECK_FALSE(rules::is_safe_sysctl("kernel.msgmax"));
}

}  // namespace pod_security_test
