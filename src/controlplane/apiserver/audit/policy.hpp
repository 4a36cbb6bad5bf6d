// The audit policy (audit.k8s.io/v1 Policy): which requests are logged, and at which level.
#pragma once

#include <string>
#include <vector>

#include "common/request_info.hpp"

namespace skiff::apiserver {

enum class AuditLevel : std::uint8_t { none, metadata, request, request_response };
enum class AuditStage : std::uint8_t {
  request_received,
  response_started,
  response_complete,
  panic
};

std::string_view name_of(AuditLevel level) noexcept;
std::string_view name_of(AuditStage stage) noexcept;

class AuditPolicy {
 public:
  struct AuditDecision {
    AuditLevel level = AuditLevel::none;
    std::uint8_t omitted = 0;  // stages, as bits
    bool omit_managed_fields = false;
    bool omits(AuditStage stage) const noexcept {
      return (omitted >> static_cast<unsigned>(stage) & 1U) != 0;
    }
  };

  // Fails with bad_request, naming the invalid field.
  static Result<AuditPolicy> parse(const api::Value& document);

  // Applies the first matching rule; the level is none if there is none. `user` is the user before
  // impersonation.
  AuditDecision evaluate(const registry::User& user, const RequestInfo& request) const;

 private:
  struct Resources {
    std::string group;
    std::vector<std::string> resources;  // "pods", "pods/log", "pods/*", "*/scale", "*"
    std::vector<std::string> names;
  };
  struct Rule {
    std::vector<std::string> users;
    std::vector<std::string> groups;
    std::vector<std::string> verbs;
    std::vector<std::string> namespaces;
    std::vector<Resources> resources;
    std::vector<std::string> urls;
    AuditDecision decision;
    bool matches(const registry::User& user, const RequestInfo& request) const;
  };
  static Result<Rule> parse_rule(const api::Value& document, std::uint8_t omitted,
                                 bool omit_managed_fields);
  std::vector<Rule> rules_;
};

}  // namespace skiff::apiserver
