#include "spec/seccomp_json.hpp"

#include "skiff/lib/base/architecture.hpp"

namespace skiff::runtime {
namespace {

constexpr std::string_view native_scmp = kArchitecture == "amd64"   ? "SCMP_ARCH_X86_64"
                                         : kArchitecture == "arm64" ? "SCMP_ARCH_AARCH64"
                                                                    : "SCMP_ARCH_ARM";

// The includes or excludes of a rule. Its minKernel is older than any kernel skiff runs on.
struct RuleCondition {
  std::vector<std::string> caps, arches;

  void json_fields(api::JsonFields& f) {
    f("caps", caps);
    f("arches", arches);
  }

  // Whether one of its terms has this result.
  bool has_term(bool result, sys::CapabilitySet capabilities) const {
    for (const std::string& cap : caps) {
      const auto number = sys::capability_number(cap);
      if ((number && ((capabilities >> static_cast<unsigned>(*number)) & 1U) != 0) == result)
        return true;
    }
    return !arches.empty() && (std::ranges::count(arches, kArchitecture) > 0) == result;
  }
};

struct ConditionalRule {
  std::optional<std::string> name;
  RuleCondition includes, excludes;

  void json_fields(api::JsonFields& f) {
    f("name", name);
    f("includes", includes);
    f("excludes", excludes);
  }
};

struct ArchitectureFamily {
  std::string architecture;
  std::vector<std::string> sub_architectures;

  void json_fields(api::JsonFields& f) {
    f("architecture", architecture);
    f("subArchitectures", sub_architectures);
  }
};

struct ProfileFile {
  sys::SeccompProfile profile;
  std::vector<ArchitectureFamily> arch_map;
  std::vector<ConditionalRule> conditions;  // one for each of the profile's rules

  void json_fields(api::JsonFields& f) {
    f("archMap", arch_map);
    f("syscalls", conditions);
    f.visit(profile);
  }
};

// The operand of a comparison has 64 bits. skiff writes it with a sign; others may not.
struct SeccompOperand {
  std::uint64_t& bits;

  void json_fields(api::JsonFields& f) {
    constexpr double kSignBit = 0x1p63;
    if (!f.reading()) {
      f.out() = static_cast<std::int64_t>(bits);
    } else if (const double large = f.in().as_double(); !f.in().is_int() && large >= kSignBit) {
      bits = large < 2 * kSignBit ? static_cast<std::uint64_t>(large) : UINT64_MAX;
    } else {
      bits = static_cast<std::uint64_t>(f.read_integer(INT64_MIN, INT64_MAX));
    }
  }
};

}  // namespace

Result<sys::SeccompProfile> seccomp_from_json(const api::Value& json,
                                              sys::CapabilitySet capabilities) {
  SKIFF_TRY(auto file, annotate(api::decode_record<ProfileFile>(json), "seccomp profile"));
  sys::SeccompProfile& profile = file.profile;
  for (const ArchitectureFamily& family : file.arch_map) {
    if (family.architecture != native_scmp) continue;
    for (const std::string& a : family.sub_architectures) profile.architectures.push_back(a);
  }
  auto condition = file.conditions.begin();
  for (sys::SeccompRule& rule : std::exchange(profile.rules, {})) {
    const auto& [name, includes, excludes] = *condition++;
    if (includes.has_term(false, capabilities) || excludes.has_term(true, capabilities)) continue;
    if (name) rule.names.push_back(*name);
    profile.rules.push_back(std::move(rule));
  }
  return std::move(profile);
}

}  // namespace skiff::runtime

namespace skiff::sys {

static void json_fields(api::JsonFields& f, SeccompArg& arg) {
  f("index", arg.index);
  f("value", runtime::SeccompOperand{arg.value});
  f("valueTwo", runtime::SeccompOperand{arg.value_two});
  f("op", arg.op);
}

static void json_fields(api::JsonFields& f, SeccompRule& rule) {
  f("names", rule.names);
  f("action", rule.action);
  f("errnoRet", rule.errno_ret);
  f.omit_empty("args", rule.args);
}

void json_fields(api::JsonFields& f, SeccompProfile& profile) {
  f.required("defaultAction", profile.default_action);
  f("defaultErrnoRet", profile.default_errno_ret);
  f("architectures", profile.architectures);
  f("syscalls", profile.rules);
  f.omit_empty("flags", profile.flags);
  // Only the document lists the native one.
  if (f.reading()) std::erase(profile.architectures, runtime::native_scmp);
  if (!f.reading()) f.object("architectures").out().push_back(runtime::native_scmp);
}

}  // namespace skiff::sys
